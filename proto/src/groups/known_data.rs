//! Keeps track of the data that exists in the network, as the records of its nodes change.

use super::{
    CoreOutput, Env, GroupsCore, Report,
    context::{Cx, Search},
    member::LocalMember,
};
use crate::{core::Outbox, discovery::Abilities, ids::PeerId, limits};

impl GroupsCore {
    /// Notes that the record of a peer, or of this node, has changed or is gone.
    pub(super) fn note_data(&mut self, env: Env<'_>, node: PeerId, out: &mut Outbox<CoreOutput>) {
        if !self.context(env, out).reports_data() {
            return;
        }
        let is_own = node == self.me;
        let signed = if is_own { env.catalog.local() } else { env.catalog.signed(&node) };
        let entry = signed.map(|it| it.entry());
        // After the search, nothing else waits for the records that follow the first one.
        let is_late = !is_own && self.shared.search != Search::Running;
        let from = if is_late { env.now.mono + limits::STORED_GRACE } else { env.now.mono };
        self.shared.existing.on_record(node, entry, from);
    }
}

impl Cx<'_> {
    /// True if this node's driver advertises [`Abilities::KNOWN_DATA`].
    fn reports_data(&self) -> bool {
        self.env.catalog.local().is_some_and(|ours| ours.abilities().has(Abilities::KNOWN_DATA))
    }
}

impl LocalMember {
    /// Tells the driver what to advertise about this member's data, if that has changed.
    pub(super) fn report_data(&mut self, cx: &mut Cx<'_>) {
        let Some(last) = self.cluster.last_stored_index() else { return };
        if !last.is_zero() && cx.shared.existing.on_commands() && cx.reports_data() {
            cx.shared.reports.push(Report::HasCommands);
        }
    }
}
