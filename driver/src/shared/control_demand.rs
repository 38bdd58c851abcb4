//! What groups share with the control channel of a node that has no data directory.

use std::path::PathBuf;

/// Lets a blocked group ask for the channel, and name it in its warning.
#[derive(Debug, Default)]
pub(crate) struct ControlDemand {
    /// True if a group has been blocked since the channel's task last looked.
    pub(crate) is_wanted: bool,
    /// The directory of the channel, while it is open.
    pub(crate) dir: Option<PathBuf>,
}
