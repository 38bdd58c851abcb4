//! NAT traversal: connects to peers behind NATs and firewalls, and keeps a node reachable when its
//! address changes.
//!
//! # Theory of operation
//!
//! The links core decides *whom* to dial, and this core decides *how*. It sits between the links
//! core and the transport, and tries these steps:
//!
//! ```text
//!   direct dial   A ════════════ QUIC ═══════════► P   the addresses in P's entry
//!   introduction  A ── CALL ──► R ── RING ──► P        R, a neighbour of both, passes on the observed addresses
//!   hole punch    A ◄═══════════ QUIC ═══════════► P   both dial at the same time, which opens both NATs
//!   relay tunnel  A ══ PACKET ═ R ═ PACKET ══► P       end-to-end QUIC inside the introduction's channels
//! ```
//!
//! The API calls an introduction a *call* and one hole punching attempt a *round*. The first link
//! wins. A link that is relayed, or that used an address which the node has lost, is replaced by a
//! new link as soon as a better path exists. Paths are never switched underneath QUIC.
//!
//! | file | purpose |
//! |---|---|
//! | `neighbours` | the admitted links and their paths |
//! | `addresses`, `address_votes`, `checks` | the node's own addresses, and whether peers can dial them |
//! | `advert` | the addresses and relays that the node advertises |
//! | `attempts`, `race` | the order in which paths and addresses are tried |
//! | `path_choice` | when a link uses UDP, TCP or a relay |
//! | `introductions`, `hole_punching` | the caller and the callee of an introduction |
//! | `relay`, `signalling` | the introducer, and the channels that it connects |
//! | `migration`, `flow` | address changes and system sleep |
//!
//! A driver opts in by adding [`Abilities::REACH`](crate::discovery::Abilities::REACH) to its
//! entry, sending [`Request`]s and executing [`Report`]s. Otherwise dials go straight to the
//! transport.
//!
//! # Invariants
//!
//! - INV-REACH-1: an address behind a closed NAT receives packets only during hole punching.
//! - INV-REACH-2: a relayed link exists only while both links to the relay do.
//! - INV-REACH-3: a peer can only make a node send to a host that the peer signed or was observed
//!   at.
//!
//! References: `docs/spec/reach.md`, RFC 4787 (NAT behaviour) and RFC 8445 (candidate types).

pub(crate) mod address_votes;
mod addresses;
pub(crate) mod advertisement;
mod confinement;
mod connect_attempts;
mod context;
mod events;
pub(crate) mod flow;
pub(crate) mod frames;
mod hole_punching;
mod introductions;
mod invariants;
mod migration;
mod neighbours;
mod path_choice;
pub mod race;
mod reachability_checks;
mod relay;
mod signalling;
mod status;
#[cfg(test)]
mod tests;
pub(crate) mod transports;

pub(crate) use self::address_votes::is_private;
use self::{
    addresses::Addresses,
    advertisement::Publisher,
    connect_attempts::Attempt,
    context::{Cx, Timer},
    hole_punching::Rounds,
    introductions::Calls,
    neighbours::Neighbours,
    path_choice::UdpHistory,
    reachability_checks::Checks,
    relay::Relay,
    signalling::Legs,
};
pub use self::{
    events::{Advert, Config, Counter, Env, Input, Output, Report, Request, Route},
    status::{ParseRelayModeError, Reachability, RelayMode, Way},
};
use crate::{
    core::{Core, Outbox},
    ids::{ChannelId, LinkId, PeerId},
    rng::Rng,
    support::{channels::ChannelEvent, paths::DownReason, resources::Resources, sorted::SortedMap},
    time::{Instant, TimerQueue},
    wire::{self, CloseCode, Frame},
};

/// The NAT traversal state machine of one node.
#[derive(Debug)]
pub struct ReachCore {
    mode: RelayMode,
    is_confined: bool,
    neighbours: Neighbours,
    addresses: Addresses,
    checks: Checks,
    publisher: Publisher,
    attempts: SortedMap<PeerId, Attempt>,
    rounds: Rounds,
    udp: UdpHistory,
    legs: Legs,
    calls: Calls,
    relay: Relay,
    timers: TimerQueue<Timer>,
    rng: Rng,
}

impl ReachCore {
    /// Creates the core, which is idle until [`Request::Start`].
    #[must_use]
    pub fn new(rng: Rng) -> Self {
        Self {
            mode: RelayMode::default(),
            is_confined: false,
            neighbours: Neighbours::default(),
            addresses: Addresses::default(),
            checks: Checks::default(),
            publisher: Publisher::default(),
            attempts: SortedMap::new(),
            rounds: Rounds::default(),
            udp: UdpHistory::default(),
            legs: Legs::default(),
            calls: Calls::default(),
            relay: Relay::new(0),
            timers: TimerQueue::new(),
            rng,
        }
    }

    /// Makes this core share the resources of its node.
    #[must_use]
    pub fn with_resources(mut self, resources: &Resources) -> Self {
        self.legs.resources = resources.clone();
        self
    }

    fn on_timeout(&mut self, cx: &mut Cx<'_>) {
        while let Some(timer) = self.timers.pop_due(cx.now) {
            match timer {
                Timer::Review => self.review(cx),
                Timer::Check => self.ask_for_check(cx),
                Timer::Attempt(peer) => self.advance_attempt(peer, cx),
                Timer::Improve(peer) => self.improve(peer, cx),
                Timer::Direct(peer) => self.on_direct_timer(peer, cx),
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
                self.is_confined = config.is_confined;
                self.udp = UdpHistory::new(&config);
                self.relay = Relay::new(config.relay_rate);
                self.publisher.told = config.first_advert(&interfaces);
                self.addresses = Addresses::new(&config, &interfaces);
                self.review(cx);
            }
            Request::Interfaces(addrs) => self.on_interfaces(&addrs, cx),
            Request::HostIps(ips) => {
                self.addresses.host_ips = ips;
                self.review_soon(cx);
            }
            Request::Woke => self.on_woke(cx),
            Request::Mapped(addr) => {
                self.addresses.mapped = addr;
                self.review_soon(cx);
            }
            Request::Arriving { link, peer, side, route } => {
                self.on_arriving(link, peer, side, route, cx);
            }
            Request::ArrivingOverTcp { link, peer, side, remote } => {
                self.track(link, peer, side, Route::Direct { remote, local: None }, Way::Tcp, cx);
            }
            Request::ArrivingInSeparateFlow { link, peer, route } => {
                self.on_arriving_in_separate_flow(link, peer, route, cx);
            }
            Request::BulkOverTcp { link, active } => self.on_bulk_over_tcp(link, active, cx),
            Request::Loss { link, sent, lost } => self.on_loss(link, sent, lost, cx),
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
            frames::LOSSY => wire::decode(payload).map(|()| self.leave_udp(peer, false, cx)),
            _ => wire::decode(payload).map(|checked| self.on_checked(peer, checked, cx)),
        };
        if read.is_err() {
            cx.out.push(Output::CloseLink(link, CloseCode::PROTOCOL_VIOLATION));
        }
    }

    fn on_channel(&mut self, channel: ChannelId, event: ChannelEvent, cx: &mut Cx<'_>) {
        match event {
            ChannelEvent::Accepted(peer) => self.on_accepted(channel, peer, cx),
            ChannelEvent::Drained(bytes) => self.legs.drained(channel, bytes),
            ChannelEvent::Data(mut chunk) => {
                while let Some(read) = self.legs.read(channel, &mut chunk) {
                    if let Err(code) = read.and_then(|frame| self.on_frame(channel, frame, cx)) {
                        self.close_introduction(channel, code, cx);
                    }
                }
            }
            ChannelEvent::Down(reason) => {
                // If the relay was lost, another path may still work. If it closed the channel, the
                // peer is gone (REACH-16).
                let lost_relay = match reason {
                    DownReason::Closed(code) | DownReason::Local(code) => code == CloseCode::MOVED,
                    _ => !self.relay.has(channel),
                };
                let code = if lost_relay { CloseCode::MOVED } else { CloseCode::UNEXPECTED };
                self.close_introduction(channel, code, cx);
            }
        }
    }

    /// Dispatches a frame of an introduction to the relay or to the endpoint logic. An error is the
    /// code with which to close the channel.
    fn on_frame(
        &mut self,
        channel: ChannelId,
        frame: Frame,
        cx: &mut Cx<'_>,
    ) -> Result<(), CloseCode> {
        if self.relay.has(channel) {
            self.forward_frame(channel, frame, cx)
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

    /// Ends an introduction, whether this node is its caller, callee or introducer.
    fn close_introduction(&mut self, channel: ChannelId, code: CloseCode, cx: &mut Cx<'_>) {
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

impl Core for ReachCore {
    type Env<'a> = Env<'a>;
    type Event = Input;
    type Action = Output;

    fn handle(&mut self, env: Env<'_>, event: Input, out: &mut Outbox<Output>) {
        let cx = &mut Cx { env, now: env.now.mono, out };
        match event {
            Input::Timeout => self.on_timeout(cx),
            Input::Request(request) => self.on_request(request, cx),
            Input::Dial(peer, addrs) => self.on_dial(peer, addrs, cx),
            Input::DialFailed(peer, reason) => self.on_dial_failed(peer, reason, cx),
            Input::Connected(link, entry) => self.on_connected(link, &entry, cx),
            Input::Disconnected(peer, link, reason) => {
                self.on_disconnected(peer, link, reason, cx);
            }
            Input::Closed(link) => self.on_closed(link, cx),
            Input::PeerChanged(peer) => self.on_peer_changed(peer, cx),
            Input::Control(peer, link, frame) => self.on_control(peer, link, &frame, cx),
            Input::Channel(channel, event) => self.on_channel(channel, event, cx),
            Input::Shutdown => self.relay.close(&mut self.legs, cx),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.timers.next()
    }
}
