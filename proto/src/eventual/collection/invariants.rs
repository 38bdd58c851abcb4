//! The invariants of one replica of an eventual collection.

use super::{Collection, Phase};
use crate::{
    eventual::context::Shared,
    ids::{ChannelId, GroupId, PeerId},
    support::invariants::{Check, Invariants},
};

impl Collection {
    pub(in crate::eventual) fn check_invariants(
        &self,
        id: GroupId,
        shared: &Shared,
        check: &Check,
    ) {
        self.replica.state.check_invariants(check);
        self.replica.tail.check_invariants(check);
        if let Some(staged) = &self.replica.staged {
            staged.transfer.state.check_invariants(check);
        }
        for (peer, channel) in check.each(&self.channels) {
            assert_eq!(self.phase, Phase::Running, "{id} has a channel to {peer}");
            let route = shared.channels.owner(channel.sender.channel);
            assert_eq!(route, Some((id, *peer)), "the route of {:?}", channel.sender.channel);
        }
    }

    pub(in crate::eventual) fn channel_of(&self, peer: &PeerId) -> Option<ChannelId> {
        self.channels.get(peer).map(|channel| channel.sender.channel)
    }
}
