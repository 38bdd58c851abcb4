//! The driver's part in telling peers which data exists: it edits the node's record.

use mosaik_proto::internal::known_data;

use super::Registry;

impl Registry {
    /// GRP-164: advertises that this node has stored commands.
    pub(in crate::groups) fn on_commands(&self) {
        // The flag takes no room in the record.
        let _ = self.shared.edit(known_data::set_has_commands);
    }
}
