//! Links: one authenticated connection per pair of peers, with its handshake and admission checks.
//!
//! # Theory of operation
//!
//! The transport connects and authenticates keys, and this core makes the decisions. It keeps at
//! most one *chosen* connection per peer, and dials the peers that the other cores need. A
//! connection passes through these phases:
//!
//! | phase | meaning | ends with |
//! |---|---|---|
//! | (dialling) | the transport is connecting | `LinkUp`, `DialFailed` |
//! | `AwaitProof` | only with secrets: waiting for the peer's proof of the secret | proof, timeout |
//! | `AwaitHello` | connected, waiting for the peer's hello | hello, timeout |
//! | `AwaitReady` | listener only: hello accepted and answered | `Ready` or any channel, timeout |
//! | `Admitted` | usable by the other cores; both sides may open channels | closed, replaced, idle |
//!
//! **Handshake.** The dialler opens the control channel (first byte `Protocol::Control`) and sends
//! `Hello`: protocol version, network id, a serial number and its signed peer record. The listener
//! checks them in that order against the authenticated key and replies with its own `Hello`. The
//! dialler then sends `Ready`. Either side refuses by closing the connection with a reason code,
//! and nothing else is parsed before that (LINK-01). `Ready` is needed because channels are not
//! ordered relative to each other, so the listener's first channel could overtake its hello
//! (LINK-02).
//!
//! **Network secrets** (LINK-21). If the policy has [`Secrets`], the dialler first sends `Proof`, a
//! MAC of the connection's channel binding, and the listener answers a valid one with its own.
//! Neither sends its `Hello` before it has verified the other's proof.
//!
//! **Duplicates** (LINK-04). Two nodes that dial each other keep the same single connection. If
//! both dials have connected, that of the smaller peer id wins. A dial that has not connected yet
//! yields to an incoming hello. A connection that is already in use is therefore never closed as a
//! duplicate.
//!
//! **Replacement** (LINK-05). A peer dials only when it has no good connection. A new hello from a
//! connected peer therefore means that it lost the connection, found a better path or restarted,
//! *unless* the hello is older than the connection. Hellos are ordered by (incarnation, serial): a
//! later one replaces the connection, and an earlier one is refused as a duplicate. A peer that
//! restarts with its clock set back has an earlier incarnation, so such a hello also makes the
//! transport check at once that the connection is alive. So does the record of a later process
//! that arrives by gossip.
//!
//! **Channels.** A channel is an ordered byte stream that either side of an admitted connection can
//! open. Its first byte names the protocol, and thus the core that owns it. Its events go to that
//! core in order. When a connection closes, its channels close first (INV-LINK-2).
//!
//! **Dialling.** The other cores register their interest in peers. A wanted peer without a
//! connection is dialled with jittered exponential backoff ([`limits::REDIAL_MIN`] to
//! [`limits::REDIAL_MAX`]). The dialler closes a connection that is unwanted and has no channels.
//! The listener never does, because it cannot know what the dialler needs (LINK-07). A node that
//! is short of processor time pauses between its dials (LINK-42).
//!
//! **Keep-alives.** The transport pings idle connections, in a mode that this core chooses from
//! what each is used for ([`KeepAlive`], LINK-25).
//!
//! # Invariants
//!
//! - INV-LINK-1: at most one connection per peer is chosen, and only a chosen one is admitted.
//! - INV-LINK-2: other cores see `Connected`, then channels opening and closing, then
//!   `Disconnected`. Only the call channels of a draining connection close later.
//! - INV-LINK-3: no data from an unadmitted connection reaches another core.
//! - INV-LINK-4: with secrets, only `Proof` and `Trial` are sent before the peer's proof is verified.
//!
//! References: `docs/spec/wire.md` (LINK rules); RFC 9000 §2 (streams are not ordered relative to
//! each other), RFC 7250 (raw public keys).

pub(crate) mod accept_queue;
mod admission;
mod channels;
mod context;
mod diagnostics;
mod dial_schedule;
mod dialer;
mod draining;
mod events;
mod hello;
mod invariants;
mod keep_alive;
mod link;
pub(crate) mod link_limits;
mod nat_traversal;
mod own_record;
mod pacing;
mod policy;
mod routing;
pub(crate) mod rtt_monitor;
mod secrets;
#[cfg(test)]
mod tests;
mod usage;

use alloc::{collections::BTreeSet, vec::Vec};
use core::{net::SocketAddr, time::Duration};

use bytes::Bytes;

pub use self::events::{Counter, Env, Input, Output};
pub use self::keep_alive::{KeepAlive, KeepAliveAction, KeepAliveTimer};
pub use self::link_limits::{LimitsError, LinkLimits};
pub use self::nat_traversal::Steer;
pub use self::policy::Policy;
pub use self::secrets::{SecretError, SecretWarning, Secrets};
use self::{
    admission::{Admission, Replacement, Resolution},
    channels::Channels,
    context::{Close, Cx, Shared, Timer, Verdict},
    diagnostics::Diagnostics,
    dialer::Dialer,
    draining::Draining,
    link::{Greeting, Link, LinkTable},
    own_record::OwnRecord,
};
pub use crate::support::{
    channels::ChannelEvent,
    paths::{DialError, DownReason, LinkRole, Path, Paths},
};
use crate::{
    core::{Core, CoreId, Outbox},
    discovery::SignedPeerEntry,
    ids::{LinkId, NetworkId, PeerId, Side},
    inspect::Obstacle,
    limits,
    reach::race,
    rng::Rng,
    support::{address::Address, resources::Resources, sorted::SortedMap},
    time::{Instant, TimerQueue},
    why::{Findings, Reason},
    wire::{CloseCode, Protocol},
};

/// The sans-I/O core that dials, admits and multiplexes peer connections. See the [module
/// documentation](self).
#[doc(alias = "connections")]
#[derive(Debug)]
pub struct LinksCore {
    shared: Shared,
    parts: Parts,
}

impl LinksCore {
    /// Creates the core with no connections.
    #[must_use]
    pub fn new(network: NetworkId, me: PeerId, rng: Rng) -> Self {
        let shared = Shared {
            network,
            me,
            own: OwnRecord::default(),
            policy: Policy::default(),
            limits: LinkLimits::default(),
            resources: Resources::unshared(0),
            paths: Paths::default(),
            timers: TimerQueue::new(),
            closed: false,
        };
        let parts = Parts {
            links: SortedMap::new(),
            admission: Admission::default(),
            draining: Draining::new(),
            channels: Channels::default(),
            dialer: Dialer::new(rng),
            next_steer: None,
            diagnostics: Diagnostics::new(),
        };
        Self { shared, parts }
    }

    /// Makes this core share the resources of its node.
    #[must_use]
    pub fn with_resources(mut self, resources: &Resources) -> Self {
        self.shared.resources = resources.clone();
        self
    }

    /// Returns the admitted connections and their round-trip times.
    #[must_use]
    pub const fn paths(&self) -> &Paths {
        &self.shared.paths
    }

    /// Sets the seeds, which are dialled without backoff while they are wanted.
    #[must_use]
    pub(crate) fn with_seeds(mut self, seeds: impl Iterator<Item = PeerId>) -> Self {
        self.parts.dialer.set_seeds(seeds.take(limits::SEED_DIALS).collect());
        self
    }

    pub(crate) const fn members(&self) -> &SortedMap<PeerId, BTreeSet<Address>> {
        self.parts.dialer.members()
    }

    pub(crate) const fn members_version(&self) -> u64 {
        self.parts.dialer.members_version()
    }

    pub(crate) fn is_missing_member(&self, peer: &PeerId) -> bool {
        self.parts.dialer.is_missing_member(peer)
    }

    /// Returns true if dials and connection events pass through the NAT traversal core.
    pub(crate) const fn is_steered(&self) -> bool {
        self.shared.own.has_reach()
    }

    /// Returns the admission policy.
    #[must_use]
    pub const fn policy(&self) -> &Policy {
        &self.shared.policy
    }

    pub(crate) fn why(&self, peer: &PeerId) -> Reason {
        self.parts.diagnostics.why(peer)
    }

    pub(crate) fn obstacles(&self, now: Instant) -> impl Iterator<Item = Obstacle> {
        self.parts.diagnostics.obstacles(now)
    }

    pub(crate) fn why_all(&self, findings: &mut Findings) {
        self.parts.diagnostics.why_all(findings);
    }
}

impl Core for LinksCore {
    type Env<'a> = Env<'a>;
    type Event = Input;
    type Action = Output;

    fn handle(&mut self, env: Env<'_>, event: Input, out: &mut Outbox<Output>) {
        let cx = &mut Cx { env, shared: &mut self.shared, out };
        self.parts.on_input(event, cx);
        self.parts.diagnostics.review_refusals(cx);
    }

    fn deadline(&self) -> Option<Instant> {
        self.shared.timers.next()
    }
}

/// The parts of the core, and the order in which they act.
///
/// | part | state |
/// |---|---|
/// | [`Link`], one per connection | the handshake, and the frames of the control channel |
/// | [`Admission`] | the chosen connection to each peer, and the handshake slots |
/// | [`Dialer`] | the wanted peers, and the dial to each |
/// | [`Diagnostics`] | why peers are not connected |
/// | [`Channels`] | the connection and protocol of each channel |
/// | [`Draining`] | the replaced connections that still carry calls |
///
/// A part may read another, and changes only itself, the [`Cx`] and the [`Link`] that it decides on.
/// If it wants a connection closed, it returns a [`Close`].
///
/// The functions that order the parts are here, except those for the events of channels
/// ([`routing`]), for idleness and keep-alives ([`usage`]), and for [`draining`].
#[derive(Debug)]
struct Parts {
    links: LinkTable,
    admission: Admission,
    draining: Draining,
    channels: Channels,
    dialer: Dialer,
    /// NAT traversal's instruction for the next connection that the transport reports.
    next_steer: Option<Steer>,
    diagnostics: Diagnostics,
}

impl Parts {
    #[inline(always)]
    fn on_input(&mut self, input: Input, cx: &mut Cx<'_>) {
        match input {
            Input::Timeout => self.on_timeout(cx),
            Input::LinkUp { link, peer, side, rtt, binding } => {
                self.on_link_up(Link::new(link, peer, side, rtt, binding, &cx.shared.policy), cx);
            }
            Input::LinkDown { link, reason } => self.on_link_down(link, reason, cx),
            Input::LinkRtt { link, rtt } => {
                if let Some(link) = self.links.get_mut(&link) {
                    link.on_rtt(rtt, cx);
                }
            }
            Input::MinRtt { link, rtt } => self.on_min_rtt(link, rtt, cx),
            Input::Measured { link, rtt } => self.on_measured(link, rtt, cx),
            Input::DialFailed { peer, reason } => self.on_dial_failed(peer, reason, cx),
            Input::ChannelUp { link, channel } => self.on_channel_up(link, channel, cx),
            Input::Data { channel, chunk } => self.on_data(channel, chunk, cx),
            Input::Drained { channel, bytes } => self.on_drained(channel, bytes, cx),
            Input::ChannelDown { channel, reason } => self.on_channel_down(channel, reason, cx),
            Input::Local(entry) => self.on_local_entry(entry, cx),
            Input::Policy(policy) => self.on_policy(policy, cx),
            Input::Limits(limits) => cx.shared.limits = limits,
            Input::EntryChanged(peer) => self.on_entry_changed(peer, cx),
            Input::Want { interest, peer, addrs } => self.on_want(interest, peer, &addrs, cx),
            Input::Unwant { interest, peer } => self.on_unwant(interest, peer, cx),
            Input::SendControl { link, kind, payload } => {
                if let Some(link) = self.links.get(&link) {
                    link.send_control(kind, payload, cx);
                }
            }
            Input::Open { link, channel, protocol } => self.on_open(link, channel, protocol, cx),
            Input::CarriesCalls(channel) => self.channels.mark_calls(channel),
            Input::Write { channel, head, body } => {
                if self.channels.owner(channel).is_some() {
                    cx.out.push(Output::Write { channel, head, body });
                }
            }
            Input::CloseChannel { channel, code } => {
                if let Some((link, _)) = self.channels.owner(channel) {
                    self.channels.close(channel);
                    cx.out.push(Output::CloseChannel { channel, code });
                    self.channel_ended(link, cx);
                }
            }
            Input::CloseLink { link, code: CloseCode::PROTOCOL_VIOLATION } => {
                self.close(Close::Violation(link), cx);
            }
            Input::CloseLink { link, code } => self.close(Close::Normal(link, code), cx),
            Input::RetireLink { link } => self.on_retire(link, cx),
            Input::Steer(steer) => self.on_steer(steer, cx),
            Input::Role(link, role) => self.on_role(link, role, cx),
            Input::AwaitedSeeds(seeds) => self.diagnostics.set_awaited_seeds(seeds),
            Input::Lag(lag) => self.on_lag(lag, cx),
            Input::Shutdown => self.on_shutdown(cx),
        }
    }

    fn on_timeout(&mut self, cx: &mut Cx<'_>) {
        while let Some(timer) = cx.shared.timers.pop_due(cx.now()) {
            match timer {
                Timer::Handshake(link) => {
                    if let Some(link) = self.links.get(&link) {
                        self.close(link.on_timeout(), cx);
                    }
                }
                Timer::Drain(link) => self.on_drain_timeout(link, cx),
                Timer::Retire(link) => {
                    self.close(Close::Normal(link, CloseCode::GRACEFUL_SHUTDOWN), cx)
                }
                Timer::Secret(link) => {
                    self.close(Close::Refusal(link, CloseCode::SECRET_MISMATCH), cx)
                }
                Timer::Challenge(link) => self.review_keep_alive(link, cx),
                Timer::Recheck(peer) => self.check_admitted(&peer, admission::recheck, cx),
                Timer::Pace => self.dialer.start_queued(&self.admission, &self.links, cx),
                Timer::Idle(link) => self.on_idle_timeout(link, cx),
                Timer::Dial(peer) => self.dialer.on_due(peer, &self.admission, &self.links, cx),
            }
        }
    }

    // --- the life of a connection ----------------------------------------------------------

    fn on_link_up(&mut self, mut new: Link, cx: &mut Cx<'_>) {
        let Link { id: link, peer, side, .. } = new;
        let instruction = self.next_steer.take();
        let superfluous = side == Side::Dialer && self.is_superfluous(&new, instruction, cx);
        if side == Side::Dialer {
            // The dial has ended whatever becomes of its connection, so the next one can start.
            self.dialer.start_queued(&self.admission, &self.links, cx);
        }
        if let Err(close) = self.admission.screen(&new, superfluous, instruction, cx) {
            self.diagnostics.on_close(&new, close, &self.dialer, cx);
            let (_, code) = close.link_and_code();
            cx.out.push(Output::CloseLink { link, code });
            if side == Side::Dialer {
                self.dialer.on_discarded(&new, cx.now());
                self.dialer.set_timer(peer, &self.admission, cx);
            }
            return;
        }
        cx.start_timer(Timer::Handshake(link), cx.shared.limits.handshake_timeout);
        if side == Side::Dialer {
            if let Some(Steer::Upgrade { replaces, trial, .. }) = instruction
                && self.links.get(&replaces).is_some_and(Link::is_admitted)
            {
                new.plan_upgrade(trial, cx);
            }
            if instruction.is_some() {
                self.dialer.invite(&new);
            }
            self.channels.open(link, new.open_control(cx), Protocol::Control);
            self.dialer.set_timer(peer, &self.admission, cx);
        }
        self.links.insert(link, new);
    }

    /// LINK-04, REACH-15: returns true if an outgoing connection is unwanted or duplicates another.
    fn is_superfluous(&mut self, new: &Link, steer: Option<Steer>, cx: &mut Cx<'_>) -> bool {
        let Link { id: link, peer, .. } = *new;
        let second = self.dialer.unanswered(&peer).is_some();
        let asked = self.dialer.on_connected(new, cx);
        let chosen = self.admission.chosen(&peer);
        match steer {
            _ if second => true,
            Some(Steer::Invite { link: invited, replaces }) if invited == link => {
                chosen.is_some() && chosen != replaces
            }
            Some(Steer::Upgrade { link: invited, replaces, .. }) if invited == link => {
                chosen.is_some_and(|chosen| chosen != replaces)
            }
            _ => !asked || chosen.is_some(),
        }
    }

    fn on_control(&mut self, link: LinkId, mut chunk: Bytes, cx: &mut Cx<'_>) -> Verdict {
        while let Some(state) = self.links.get_mut(&link) {
            match state.read(&mut chunk, cx)? {
                Some(Greeting::Hello(payload)) => self.on_hello(link, &payload, cx)?,
                Some(Greeting::Ready) => self.admit(link, cx)?,
                None => break,
            }
        }
        Ok(())
    }

    /// Takes a connection through the steps of [`admission`] that its hello starts.
    fn on_hello(&mut self, link: LinkId, payload: &[u8], cx: &mut Cx<'_>) -> Verdict {
        let Some(new) = self.links.get(&link) else { return Ok(()) };
        let hello = admission::check_hello(new, payload, &self.links, cx)?;
        let is_invited = self.dialer.end_invitation(new);
        let own_dial = self.dialer.unanswered(&new.peer);
        let resolution =
            self.admission.resolve_duplicates(new, &hello, own_dial, is_invited, &self.links, cx);
        match resolution {
            Resolution::Loses { challenge } => {
                if let Some(winner) = challenge {
                    self.challenge(winner, cx);
                }
                return Err(Close::Refusal(link, CloseCode::DUPLICATE));
            }
            // The other cores must see the old connection end before the new one begins.
            Resolution::Wins { own_dial, replaces } => {
                // TKT-20: the end of the old connection cancels the peer's timer, which this hello
                // has just set. Without it, a dialler would never notice an expired ticket.
                let recheck = Timer::Recheck(new.peer);
                let due = cx.shared.timers.at(&recheck);
                if let Some(own_dial) = own_dial {
                    self.close(Close::Normal(own_dial, CloseCode::DUPLICATE), cx);
                }
                if let Some(Replacement { old, code, may_drain }) = replaces
                    && !(may_drain && self.drain(old, cx))
                {
                    self.close(Close::Normal(old, code), cx);
                }
                cx.shared.timers.set(recheck, due);
            }
        }
        let Some(new) = self.links.get_mut(&link) else { return Ok(()) };
        self.admission.choose(new, hello, cx)?;
        // The listener waits for `READY`, or its first channel could overtake its hello (LINK-02).
        if new.side == Side::Dialer { self.admit(link, cx) } else { Ok(()) }
    }

    fn admit(&mut self, id: LinkId, cx: &mut Cx<'_>) -> Verdict {
        let Some(link) = self.links.get_mut(&id) else { return Ok(()) };
        self.admission.admit(link, cx)?;
        let peer = link.peer;
        self.dialer.on_admitted(peer, cx);
        self.diagnostics.on_admitted(&peer, cx);
        self.consider_idle(id, cx);
        Ok(())
    }

    /// Checks a peer's admitted connection, if it has one. A peer in its handshake may not be in the
    /// catalog yet, and is checked at its hello and at `READY`.
    fn check_admitted(
        &mut self,
        peer: &PeerId,
        check: fn(&mut Link, &mut Cx<'_>) -> Verdict,
        cx: &mut Cx<'_>,
    ) {
        if let Some(link) =
            cx.shared.paths.get(peer).and_then(|path| self.links.get_mut(&path.link))
            && let Err(close) = check(link, cx)
        {
            self.close(close, cx);
        }
    }

    /// Closes a connection: tells the transport, then handles it like any other disconnect.
    fn close(&mut self, close: Close, cx: &mut Cx<'_>) {
        let (link, code) = close.link_and_code();
        let Some(state) = self.links.get(&link) else { return };
        self.diagnostics.on_close(state, close, &self.dialer, cx);
        cx.out.push(Output::CloseLink { link, code });
        self.on_link_down(link, DownReason::Local(code), cx);
    }

    /// Tells each part that a connection has ended. Every connection leaves the link table here.
    fn on_link_down(&mut self, id: LinkId, reason: DownReason, cx: &mut Cx<'_>) {
        let Some(link) = self.links.remove(&id) else { return self.end_draining(id, reason, cx) };
        for timer in [Timer::Handshake, Timer::Idle, Timer::Retire, Timer::Secret, Timer::Challenge]
        {
            cx.shared.timers.cancel(&timer(id));
        }
        // The other cores must see the channels close before the disconnect (INV-LINK-2).
        if !self.draining.contains(id) {
            for (channel, protocol) in self.channels.close_link(id) {
                if link.control() != Some(channel) {
                    cx.out.push(Output::ChannelDown { channel, protocol, reason });
                }
            }
        }
        if link.is_admitted() {
            self.review_draining(link.peer, reason, cx);
        }
        self.admission.on_link_down(&link, reason, cx);
        self.dialer.end_invitation(&link);
        self.diagnostics.on_link_down(&link, reason, &self.dialer, cx);
        // Last, because it dials only a peer without a chosen connection, and may forget one that
        // the diagnostics ask about.
        self.dialer.on_link_down(&link, reason, &self.admission, cx);
    }

    // --- other inputs ----------------------------------------------------------------------

    /// LINK-42, LINK-48: extends the handshakes of a node whose timers fire late.
    fn on_lag(&mut self, lag: Duration, cx: &mut Cx<'_>) {
        let now = cx.now();
        let lost = race::lost_time(self.dialer.on_lag(lag, now));
        if lost.is_zero() {
            return;
        }
        cx.shared.paths.on_lag(lost, now);
        cx.shared.paths.on_overload(now);
        self.links.values().for_each(|link| link.on_lag(lost, cx));
    }

    fn on_min_rtt(&mut self, link: LinkId, rtt: Duration, cx: &mut Cx<'_>) {
        if let Some(state) = self.links.get(&link) {
            cx.shared.paths.set_min_rtt(state.peer, link, rtt);
        }
    }

    fn on_measured(&mut self, link: LinkId, rtt: Duration, cx: &mut Cx<'_>) {
        if let Some(state) = self.links.get(&link) {
            cx.shared.paths.set_probed_rtt(state.peer, link, rtt);
        }
    }

    fn on_want(&mut self, interest: CoreId, peer: PeerId, addrs: &[SocketAddr], cx: &mut Cx<'_>) {
        if peer == cx.shared.me || cx.shared.closed {
            return;
        }
        self.dialer.want(interest, peer, addrs, &self.admission, cx);
        match self.admission.chosen(&peer) {
            Some(link) => cx.shared.timers.cancel(&Timer::Idle(link)),
            None => self.dialer.set_timer(peer, &self.admission, cx),
        }
        self.review_keep_alive_of(&peer, cx);
    }

    fn on_unwant(&mut self, interest: CoreId, peer: PeerId, cx: &mut Cx<'_>) {
        if self.dialer.unwant(interest, peer, cx)
            && let Some(link) = self.admission.chosen(&peer)
        {
            self.consider_idle(link, cx);
        }
        self.review_keep_alive_of(&peer, cx);
    }

    fn on_dial_failed(&mut self, peer: PeerId, reason: DialError, cx: &mut Cx<'_>) {
        tracing::debug!(?peer, ?reason, "dial failed");
        self.dialer.on_failed(peer, reason, &self.admission, cx);
        self.diagnostics.on_dial_failed(peer, reason, &self.dialer, cx);
        self.dialer.start_queued(&self.admission, &self.links, cx);
    }

    fn on_steer(&mut self, steer: Steer, cx: &mut Cx<'_>) {
        match steer {
            Steer::Want(peer) => self.on_want(CoreId::Reach, peer, &[], cx),
            Steer::Unwant(peer) => self.on_unwant(CoreId::Reach, peer, cx),
            Steer::Invite { .. } | Steer::Upgrade { .. } | Steer::Refuse(_) => {
                self.next_steer = Some(steer)
            }
            Steer::Own { link, ours } => self.set_closes_when_idle(link, ours, cx),
            Steer::Lose { link, code }
                if self.links.contains_key(&link) || self.draining.contains(link) =>
            {
                cx.out.push(Output::CloseLink { link, code: CloseCode::UNEXPECTED });
                let moved = code == CloseCode::MOVED;
                let reason = if moved { DownReason::Closed(code) } else { DownReason::Lost };
                self.on_link_down(link, reason, cx);
            }
            Steer::Lose { .. } => {}
            Steer::Retry => self.dialer.reset_backoffs(&self.admission, cx),
        }
    }

    /// LINK-14, LINK-23: sets a new admission policy and applies it to the existing connections.
    fn on_policy(&mut self, policy: Policy, cx: &mut Cx<'_>) {
        let before = core::mem::replace(&mut cx.shared.policy, policy);
        if before.secrets() != cx.shared.policy.secrets() {
            for link in self.links.keys().copied().collect::<Vec<_>>() {
                if let Some(link) = self.links.get_mut(&link)
                    && let Err(close) = link.on_secrets_changed(cx)
                {
                    self.close(close, cx);
                }
            }
        }
        for peer in cx.shared.paths.iter().map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.check_admitted(&peer, admission::check_record, cx);
        }
    }

    fn on_entry_changed(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.dialer.track_member(peer, &self.admission, cx);
        self.check_admitted(&peer, admission::check_record, cx);
        let link = cx.shared.paths.get(&peer).and_then(|path| self.links.get(&path.link));
        if let Some(link) = link.filter(|link| admission::may_have_restarted(link, cx)) {
            self.challenge(link.id, cx);
        }
    }

    /// Sets this node's record. A refusal says nothing about a ticket that the peer has not seen, so
    /// a new one is tried at once (TKT-09).
    fn on_local_entry(&mut self, entry: SignedPeerEntry, cx: &mut Cx<'_>) {
        if !cx.shared.own.set(entry) {
            return;
        }
        self.links.values_mut().for_each(Link::on_new_ticket);
        let refusals = cx.shared.paths.refused.by_peer.iter();
        let refusing = refusals.filter(|(_, reason)| link::is_ticket_refusal(**reason));
        for peer in refusing.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            cx.shared.paths.refused.remove(&peer);
            self.dialer.skip_backoff(peer, &self.admission, cx);
        }
    }

    fn on_shutdown(&mut self, cx: &mut Cx<'_>) {
        cx.shared.closed = true;
        for link in self.links.keys().copied().collect::<Vec<_>>() {
            self.close(Close::Normal(link, CloseCode::GRACEFUL_SHUTDOWN), cx);
        }
        for link in self.draining.links() {
            self.close_draining(link, CloseCode::GRACEFUL_SHUTDOWN, cx);
        }
        self.dialer.on_shutdown();
        cx.shared.timers = TimerQueue::new();
    }
}
