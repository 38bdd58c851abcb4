//! Pacing Raft's appends by the rate at which a bond's channel drains (WIN-12).

use super::Group;
use crate::{
    groups::context::Cx,
    ids::{ChannelId, PeerId},
    raft,
};

impl Group {
    /// Records that the transport took bytes from a channel to a member, and lets Raft send more.
    pub(in crate::groups) fn on_drained(
        &mut self,
        peer: PeerId,
        channel: ChannelId,
        bytes: u32,
        cx: &mut Cx<'_>,
    ) {
        self.bonds.on_drained(&peer, channel, bytes);
        let room = self.bonds.append_room(&peer, channel, bytes, cx.now());
        if let Some(room) = room.filter(|_| self.cluster.leads()) {
            let rtt = cx.env.paths.long_rtt(&peer);
            self.raft(raft::Input::Channel { peer, room, rtt }, cx);
        }
    }
}
