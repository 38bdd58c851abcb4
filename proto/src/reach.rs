//! Reach: how a node gets to peers behind NATs and firewalls, and stays reachable when it moves.
//!
//! # Theory of operation
//!
//! Links decide *whom* to dial; this core decides *how*. It stands between their dials and the transport:
//!
//! ```text
//!   at once      A ════════════ QUIC ═══════════► P     the addresses of P's entry
//!   a call       A ── CALL ──► R ── CALL ──► P          R, a neighbour of both, tells each where it sees the other
//!   a round      A ◄═══════════ QUIC ═══════════► P     both dial at one moment, which opens both NATs
//!   a tunnel     A ══ PACKET ═ R ═ PACKET ══► P         QUIC end to end, inside the channels of the call
//! ```
//!
//! The first link wins. One that is relayed, or that ran over an address which the node has lost, is replaced by a second
//! link as soon as there is a better one; nothing is switched below QUIC.
//!
//! | file | job |
//! |---|---|
//! | `neighbours` | the admitted links, and the way of each |
//! | `addresses`, `votes`, `checks` | the node's own addresses, and whether others can dial them |
//! | `advert` | the part of the node's entry that says so, and the peers that take its calls |
//! | `attempts` | one try to get a link: which way when |
//! | `calls`, `rounds` | both ends of a call |
//! | `relay` | the middle of a call |
//! | `moves` | changes of address, and sleep |
//!
//! A host takes part by naming [`Abilities::REACH`](crate::discovery::Abilities::REACH) in its entry, sending
//! [`Request`]s and carrying out [`Report`]s. Without that ability dials go straight to the transport.
//!
//! # Invariants
//!
//! - INV-REACH-1: an address behind a closed NAT gets packets only inside rounds.
//! - INV-REACH-2: a relayed pair lives only while both of its links do.
//! - INV-REACH-3: no node is made to send to a host that the peer neither signed nor was seen at.
//!
//! References: `docs/spec/reach.md`; RFC 4787 (kinds of NAT), RFC 8445 (kinds of addresses).

mod addresses;
mod advert;
mod attempts;
mod bucket;
mod calls;
mod checks;
mod context;
pub mod flow;
pub(crate) mod frames;
mod legs;
mod moves;
mod neighbours;
mod relay;
mod rounds;
mod status;
#[cfg(test)]
mod tests;
mod vocabulary;
mod votes;

use alloc::collections::BTreeMap;

pub(crate) use self::vocabulary::{Action, Env, Event};
pub(crate) use self::votes::is_private;
use self::{
    addresses::Addresses,
    advert::Publisher,
    attempts::Attempt,
    calls::Calls,
    checks::Checks,
    context::{Cx, Timer},
    legs::Legs,
    neighbours::Neighbours,
    relay::Relay,
    rounds::Rounds,
};
pub use self::{
    status::{ParseRelayModeError, Reachability, RelayMode, Way},
    vocabulary::{Advert, Config, Counter, Report, Request, Route},
};
use crate::{
    channels::News,
    core::Outbox,
    ids::{ChannelId, LinkId, PeerId},
    paths::DownReason,
    rng::Rng,
    time::{Instant, TimerQueue},
    wire::{self, CloseCode, Frame},
};

/// The core of reach. See the module's documentation.
#[derive(Debug)]
pub(crate) struct Reach {
    mode: RelayMode,
    neighbours: Neighbours,
    addresses: Addresses,
    checks: Checks,
    publisher: Publisher,
    attempts: BTreeMap<PeerId, Attempt>,
    rounds: Rounds,
    legs: Legs,
    calls: Calls,
    relay: Relay,
    timers: TimerQueue<Timer>,
    rng: Rng,
}

impl Reach {
    pub(crate) fn new(rng: Rng) -> Self {
        Self {
            mode: RelayMode::default(),
            neighbours: Neighbours::default(),
            addresses: Addresses::default(),
            checks: Checks::default(),
            publisher: Publisher::default(),
            attempts: BTreeMap::new(),
            rounds: Rounds::default(),
            legs: Legs::default(),
            calls: Calls::default(),
            relay: Relay::new(0),
            timers: TimerQueue::new(),
            rng,
        }
    }

    pub(crate) fn handle(&mut self, env: Env<'_>, event: Event, out: &mut Outbox<Action>) {
        let cx = &mut Cx { env, now: env.now.mono, out };
        match event {
            Event::Timeout => self.on_timeout(cx),
            Event::Request(request) => self.on_request(request, cx),
            Event::Dial { peer, addrs } => self.on_dial(peer, addrs, cx),
            Event::DialFailed { peer, reason } => self.on_dial_failed(peer, reason, cx),
            Event::Connected { link, entry } => self.on_connected(link, &entry, cx),
            Event::Disconnected { peer, link, reason } => {
                self.on_disconnected(peer, link, reason, cx);
            }
            Event::Closed(link) => self.on_closed(link, cx),
            Event::PeerChanged(peer) => self.on_peer_changed(peer, cx),
            Event::Control { peer, link, frame } => self.on_control(peer, link, &frame, cx),
            Event::Channel(channel, news) => self.on_channel(channel, news, cx),
            Event::Shutdown => self.relay.close(&mut self.legs, cx),
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    fn on_timeout(&mut self, cx: &mut Cx<'_>) {
        while let Some(timer) = self.timers.pop_due(cx.now) {
            match timer {
                Timer::Review => self.review(cx),
                Timer::Check => self.ask_for_check(cx),
                Timer::Attempt(peer) => self.go_on(peer, cx),
                Timer::Improve(peer) => self.improve(peer, cx),
                Timer::Lease(peer) => self.end_lease(peer, cx),
                Timer::Punch(channel) => self.punch(channel, cx),
                Timer::Call(channel) => self.on_call_timer(channel, cx),
            }
        }
    }

    fn on_request(&mut self, request: Request, cx: &mut Cx<'_>) {
        match request {
            Request::Start { config, interfaces } => {
                self.mode = config.mode();
                self.relay = Relay::new(config.relay_rate);
                self.publisher.begin(config.first_advert(&interfaces));
                self.addresses = Addresses::new(config.stated, interfaces);
                self.review(cx);
            }
            Request::Interfaces(addrs) => self.on_interfaces(addrs, cx),
            Request::Woke => self.on_woke(cx),
            Request::Mapped(addr) => {
                self.addresses.mapped = addr;
                self.review_soon(cx);
            }
            Request::Arriving { link, peer, side, route } => {
                self.on_arriving(link, peer, side, route, cx);
            }
            Request::Migrated { link, remote } => self.on_migrated(link, remote, cx),
            Request::Checked { peer, addr, open } => self.answer_check(peer, addr, open, cx),
            Request::Packet { tunnel, packet } => {
                self.legs.forward(tunnel, packet, cx);
            }
        }
    }

    fn on_control(&mut self, peer: PeerId, link: LinkId, frame: &Frame, cx: &mut Cx<'_>) {
        let payload = &frame.payload;
        let read = match frame.kind {
            frames::SEEN => wire::decode(payload).map(|addr| self.on_seen(peer, addr, cx)),
            frames::CHECK => wire::decode(payload).map(|port| self.on_check(peer, port, cx)),
            _ => wire::decode(payload).map(|checked| self.on_checked(peer, checked, cx)),
        };
        if read.is_err() {
            cx.out.push(Action::CloseLink { link, code: CloseCode::PROTOCOL_VIOLATION });
        }
    }

    fn on_channel(&mut self, channel: ChannelId, news: News, cx: &mut Cx<'_>) {
        match news {
            News::Accepted(peer) => self.on_accepted(channel, peer, cx),
            News::Drained(bytes) => self.legs.drained(channel, bytes),
            News::Data(mut chunk) => {
                while let Some(read) = self.legs.read(channel, &mut chunk) {
                    if let Err(code) = read.and_then(|frame| self.on_frame(channel, frame, cx)) {
                        self.hang_up(channel, code, cx);
                    }
                }
            }
            News::Down(reason) => {
                // The loss of a relay, unlike its word that the peer is gone, leaves hope for another way (REACH-16).
                let lost_relay = match reason {
                    DownReason::Closed(code) | DownReason::Local(code) => code == CloseCode::MOVED,
                    _ => !self.relay.has(channel),
                };
                let code = if lost_relay { CloseCode::MOVED } else { CloseCode::UNEXPECTED };
                self.hang_up(channel, code, cx);
            }
        }
    }

    /// Hands a frame to the end or to the middle of a call. An error is the code with which the call ends.
    fn on_frame(
        &mut self,
        channel: ChannelId,
        frame: Frame,
        cx: &mut Cx<'_>,
    ) -> Result<(), CloseCode> {
        if self.relay.has(channel) {
            self.pass_on(channel, frame, cx)
        } else if self.calls.has(channel) {
            self.on_call_frame(channel, frame, cx)
        } else {
            match frame.kind {
                frames::CALL => self.introduce(channel, frames::read(&frame)?, cx),
                frames::RING => self.answer(channel, frames::read(&frame)?, cx),
                _ => Err(CloseCode::PROTOCOL_VIOLATION),
            }
        }
    }

    /// Ends a call, whichever part this node has in it.
    fn hang_up(&mut self, channel: ChannelId, code: CloseCode, cx: &mut Cx<'_>) {
        self.legs.close(channel, code, cx);
        self.timers.cancel(&Timer::Call(channel));
        self.timers.cancel(&Timer::Punch(channel));
        if let Some(other) = self.relay.remove(channel) {
            self.legs.close(other, code, cx);
            self.review_soon(cx);
        }
        self.end_call(channel, code, cx);
    }
}
