//! Handling of members whose type schema is incompatible with this member's.

use alloc::{string::String, vec::Vec};

use super::Group;
use crate::{
    groups::{MachineOutput, Rejection, bonds::frames::Announcement, context::Cx},
    wire::CloseCode,
};

impl Group {
    /// GRP-82: disconnects from members with an incompatible schema, or withdraws. Runs before any
    /// other decision, so that no command is exchanged with them.
    pub(super) fn check_schemas(&mut self, cx: &mut Cx<'_>) {
        if self.member.bonds.mismatches().next().is_none() {
            return;
        }
        let has_data = |announced: &Announcement| announced.established || announced.commands > 0;
        let logged = self.member.cluster.raft().is_some_and(|raft| raft.log().commands() > 0);
        let holds = logged || self.member.bonds.mine().is_some_and(has_data);
        let leader = self.member.cluster.leader();
        let superior = self.member.bonds.mismatches().filter(|(peer, announced, _)| {
            has_data(announced)
                || !holds && announced.leads && leader.is_none_or(|leader| leader == *peer)
        });
        let superior: Vec<_> = superior.map(|(peer, _, why)| (peer, why.clone())).collect();
        for (peer, why) in superior {
            if !holds {
                return self.withdraw(why, cx);
            }
            self.member.bonds.refuse(&peer, self.member.bonds.types.mismatch_code(), cx);
            self.report_mismatch(why, false, cx);
        }
    }

    /// Stops participating in the group because of a schema mismatch.
    fn withdraw(&mut self, why: String, cx: &mut Cx<'_>) {
        self.member.withdrawn = true;
        if let Some(mine) = self.member.bonds.mine().cloned() {
            self.member.bonds.announce(Announcement { left: true, ..mine }, cx);
        }
        self.member.bonds.close_all(CloseCode::GRACEFUL_SHUTDOWN, cx);
        self.member.fence(why.clone(), cx);
        // The status goes first, because the errors of pending calls quote it.
        self.publish(cx);
        self.member.fail_pending(Rejection::Closed, cx);
        self.report_mismatch(why, true, cx);
    }

    fn report_mismatch(&self, why: String, withdrawn: bool, cx: &mut Cx<'_>) {
        let group = self.member.config.id;
        cx.report(group, MachineOutput::SchemaMismatch { why, withdrawn });
    }
}
