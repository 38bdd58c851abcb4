//! A bond's request channels, which carry commands and snapshots separately from Raft traffic.

use super::*;

impl Bonds {
    /// GRP-07: accepts a request channel from a peer that has a bond on the same connection.
    pub(super) fn on_request_channel(
        &mut self,
        peer: PeerId,
        (channel, reader): (ChannelId, FrameReader),
        class: Class,
        cx: &mut Cx<'_>,
    ) -> Result<(), Refusal> {
        let bond = self.bond_mut(&peer);
        // Opening this channel implies that the peer accepted our announcement, even if its READY
        // arrives later.
        let Some(bond) = bond.filter(|bond| bond.phase != Phase::Opening) else {
            return Err(CloseCode::GROUP_NOT_FOUND);
        };
        let slot = bond.slot(ChannelKey { class, accepted: true });
        let before = slot.and_then(|slot| slot.replace(Channel::new(channel, reader)));
        cx.shared.channels.assign(channel, (self.group, peer));
        if let Some(before) = before {
            cx.close(before.channel, CloseCode::DUPLICATE);
            self.events.push_back(BondEvent::Closed { peer, class, accepted: true });
        }
        self.mark_up(peer, cx);
        Ok(())
    }

    /// Returns true if a request channel can take another frame. Opens an outgoing channel if
    /// needed.
    pub(super) fn has_room(&mut self, peer: &PeerId, which: ChannelKey, cx: &mut Cx<'_>) -> bool {
        let group = self.group;
        let Some(bond) = self.bond_mut(peer) else {
            return false;
        };
        if let Some(channel_state) = bond.channel_state(which) {
            return channel_state.undrained < limits::CHANNEL_DEBT;
        }
        let Some(link) = cx.shared.links.get(peer).copied().filter(|_| !which.accepted) else {
            return false;
        };
        let channel = cx.open(link.link, (group, *peer));
        let mut channel_state = Channel::new(channel, FrameReader::new());
        let (group, class) = (bond.prover.group, which.class);
        channel_state.put_open(&Open { group, class, serial: cx.next_serial() }, &[], cx);
        if let Some(slot) = bond.slot(which) {
            *slot = Some(channel_state);
        }
        true
    }

    /// Closes a request channel whose traffic is obsolete. The requesting side reopens it on
    /// demand.
    pub(in crate::groups) fn close_channel(
        &mut self,
        peer: &PeerId,
        class: Class,
        accepted: bool,
        cx: &mut Cx<'_>,
    ) {
        let which = ChannelKey { class, accepted };
        let channel_state =
            self.bond_mut(peer).and_then(|bond| bond.slot(which)).and_then(Option::take);
        if let Some(channel_state) = channel_state {
            cx.close(channel_state.channel, CloseCode::CANCELLED);
        }
    }

    /// Removes a request channel that the peer closed.
    pub(super) fn forget_request_channel(&mut self, peer: &PeerId, which: ChannelKey) {
        let slot = self.bond_mut(peer).and_then(|bond| bond.slot(which));
        if slot.and_then(Option::take).is_some() {
            let ChannelKey { class, accepted } = which;
            self.events.push_back(BondEvent::Closed { peer: *peer, class, accepted });
        }
    }
}
