//! Connections that a better one has replaced, and that stay open until their calls have ended
//! (LINK-41).
//!
//! To all other cores such a connection has closed. Only its call channels remain, which include
//! those of workers.

use alloc::vec::Vec;

use super::{
    DownReason, Output, Parts,
    context::{Cx, Timer},
};
use crate::{
    ids::{LinkId, PeerId},
    limits,
    support::{by_peer::ByPeer, sorted::SortedMap},
    wire::CloseCode,
};

/// The draining connections of a node.
#[derive(Debug)]
pub(super) struct Draining {
    peers: SortedMap<LinkId, PeerId>,
    by_peer: ByPeer<LinkId>,
}

impl Draining {
    pub(super) const fn new() -> Self {
        Self { peers: SortedMap::new(), by_peer: ByPeer::new() }
    }

    pub(super) fn contains(&self, link: LinkId) -> bool {
        self.peers.contains_key(&link)
    }

    pub(super) fn has_peer(&self, peer: &PeerId) -> bool {
        self.by_peer.of(peer).next().is_some()
    }

    pub(super) fn links(&self) -> Vec<LinkId> {
        self.peers.keys().copied().collect()
    }
}

impl Parts {
    /// Closes all of an admitted connection except its call channels. Returns false, and does
    /// nothing, if it has none or cannot be kept.
    pub(super) fn drain(&mut self, link: LinkId, cx: &mut Cx<'_>) -> bool {
        let Some(state) = self.links.get(&link) else { return false };
        let peer = state.peer;
        let has_room = self.draining.by_peer.of(&peer).count() < limits::DRAINING_LINKS;
        if !has_room || !state.is_admitted() || !self.channels.has_calls(link) {
            return false;
        }
        let code = CloseCode::MOVED;
        let reason = DownReason::Local(code);
        for (channel, protocol) in self.channels.close_all_but_calls(link) {
            cx.out.push(Output::CloseChannel { channel, code });
            if let Some(protocol) = protocol.filter(|_| state.control() != Some(channel)) {
                cx.out.push(Output::ChannelDown { channel, protocol, reason });
            }
        }
        self.draining.peers.insert(link, peer);
        self.draining.by_peer.add(peer, link);
        self.on_link_down(link, reason, cx);
        true
    }

    /// Handles the end of a peer's admitted connection. Only that one is checked against the
    /// admission policy, so the draining ones cannot outlive it for long.
    pub(super) fn review_draining(&mut self, peer: PeerId, reason: DownReason, cx: &mut Cx<'_>) {
        for link in self.draining.by_peer.of(&peer).collect::<Vec<_>>() {
            match reason {
                DownReason::Closed(code) | DownReason::Local(code) if !reason.is_move() => {
                    cx.out.push(Output::CloseLink { link, code });
                    self.end_draining(link, reason, cx);
                }
                _ => cx.start_timer(Timer::Drain(link), limits::MOVE_GRACE),
            }
        }
    }

    /// Closes a draining connection unless its peer has an admitted one again.
    pub(super) fn on_drain_timeout(&mut self, link: LinkId, cx: &mut Cx<'_>) {
        if self.draining.peers.get(&link).is_some_and(|peer| cx.shared.paths.get(peer).is_none()) {
            self.close_draining(link, CloseCode::MOVED, cx);
        }
    }

    pub(super) fn close_draining(&mut self, link: LinkId, code: CloseCode, cx: &mut Cx<'_>) {
        cx.out.push(Output::CloseLink { link, code });
        self.end_draining(link, DownReason::Local(code), cx);
    }

    /// Forgets a draining connection that has closed.
    pub(super) fn end_draining(&mut self, link: LinkId, reason: DownReason, cx: &mut Cx<'_>) {
        let Some(peer) = self.draining.peers.remove(&link) else { return };
        self.draining.by_peer.remove(&peer, &link);
        cx.shared.timers.cancel(&Timer::Drain(link));
        for (channel, protocol) in self.channels.close_link(link) {
            cx.out.push(Output::ChannelDown { channel, protocol, reason });
        }
        if let Some(chosen) = self.admission.chosen(&peer) {
            self.consider_idle(chosen, cx);
        }
    }
}
