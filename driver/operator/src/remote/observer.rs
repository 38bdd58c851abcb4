//! [`Observer`], through which an audit log sees remote administration.

use mosaik_proto::discovery::PeerEntry;

/// Takes whether a command has succeeded. It is dropped if the command is cancelled.
pub type Ending = Box<dyn FnOnce(bool) + Send + Sync>;

/// Is told of each command and each refusal that a node logs (ADM-08). It must not block.
pub trait Observer: Send + Sync + 'static {
    /// A peer that is no administrator has called.
    fn on_refused(&self, peer: &PeerEntry);

    /// A command begins. `object` is the member that it removes, or else its group, or empty.
    /// `is_critical` is true if it removes a member or reads all data.
    fn on_command(
        &self,
        peer: &PeerEntry,
        command: &'static str,
        object: &str,
        is_critical: bool,
    ) -> Ending;
}
