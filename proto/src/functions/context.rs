//! The state that callers and handlers share within a step: RPC channels and timers.

use alloc::sync::Arc;
use core::time::Duration;

use bytes::Bytes;

use super::{Demands, Env, Output, Report, frames, rpc_channel::RpcChannel};
use crate::{
    authorization::{Stage, Subject},
    core::Outbox,
    discovery::PeerEntry,
    ids::{CallId, CallerId, ChannelId, FunctionId, InvocationId, LinkId, PeerId},
    schema::layouts::Layouts,
    support::{
        refusals::{By, Refusal, Refusals},
        resources::Resources,
        sorted::SortedMap,
        title::Title,
    },
    time::{Instant, TimerQueue},
    wire::{CloseCode, FrameReader, Head, Protocol, header},
};

/// The timers of the functions core.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// A call's timeout expires.
    Deadline(CallId),
    /// Retry a call on the handlers that refused it.
    Retry(CallId),
    /// Send a hedged copy of a call to a second handler.
    Hedge(CallId),
    /// Check the authorization of a caller or handler again.
    Recheck(PeerId),
    /// Check that a connection which moved to another path is back.
    Moved(PeerId),
    /// Close an RPC channel if it has been idle.
    Idle(ChannelId),
    /// A caller with a backlog tries its full handlers again.
    Probe(CallerId),
    /// Check that a node with pending calls still responds.
    Liveness(PeerId),
    /// Rank the handlers of a caller again.
    Rank(CallerId),
    /// The round-trip time to a peer is no longer measured.
    RttProbesIdle(PeerId),
    /// A call has waited for a slot at this handler for too long.
    Queued(ChannelId, u64),
    /// A keyed call has run for too long.
    Keyed(InvocationId),
}

/// Whether this node is the caller or the handler of a function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Direction {
    /// The peer serves the function.
    Called,
    /// This node serves the function.
    Served,
}

/// The caller's and the handler's end of the loopback channel for local calls. The
/// transport never sees these ids.
pub(super) const LOOPBACK: [ChannelId; 2] = [ChannelId(u64::MAX - 1), ChannelId(u64::MAX)];

/// The RPC channels, timers and other state that callers and handlers share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) channels: SortedMap<ChannelId, RpcChannel>,
    /// The RPC channel for new calls to each peer. Older calls may still use one on a link that has
    /// been replaced (LINK-41).
    pub(super) ours: SortedMap<PeerId, ChannelId>,
    pub(super) resources: Resources,
    /// The most recent refusal for each function and peer, in either direction.
    pub(super) refusals: Refusals<(Direction, FunctionId, PeerId)>,
    pub(super) timers: TimerQueue<Timer>,
    /// True if the loopback channel may have frames to deliver.
    pub(super) loopback_ready: bool,
}

impl Shared {
    pub(super) const fn new() -> Self {
        Self {
            channels: SortedMap::new(),
            ours: SortedMap::new(),
            resources: Resources::unshared(0),
            refusals: Refusals::new(),
            timers: TimerQueue::new(),
            loopback_ready: false,
        }
    }
}

/// The context of one step: the read-only environment, the shared state and the outbox.
pub(super) struct Cx<'a> {
    pub(super) env: Env<'a>,
    pub(super) shared: &'a mut Shared,
    pub(super) out: &'a mut Outbox<Output>,
}

impl<'a> Cx<'a> {
    pub(super) fn is_me(&self, peer: &PeerId) -> bool {
        *peer == self.env.catalog.local_id()
    }

    /// Returns the peer record of another peer or of this node.
    pub(super) fn entry(&self, peer: &PeerId) -> Option<&'a PeerEntry> {
        let catalog = self.env.catalog;
        let own = || catalog.local().filter(|_| self.is_me(peer)).map(|signed| signed.entry());
        catalog.get(peer).or_else(own)
    }

    /// Returns the round-trip time to a peer, or `None` if it is not connected.
    pub(super) fn rtt(&self, peer: &PeerId) -> Option<Duration> {
        self.env.paths.rtt(peer).or_else(|| self.is_me(peer).then_some(Duration::ZERO))
    }

    pub(super) fn link(&self, peer: &PeerId) -> Option<LinkId> {
        self.env.paths.get(peer).map(|path| path.link)
    }

    pub(super) const fn now(&self) -> Instant {
        self.env.now.mono
    }

    pub(super) fn report(&mut self, report: Report) {
        self.out.push(Output::Report(report));
    }

    /// Records that this node or the peer refused a call, and logs it once.
    pub(super) fn refused(&mut self, of: (Direction, FunctionId, PeerId), by: By, code: CloseCode) {
        let (_, function, peer) = of;
        if let Some(refusal) = self.shared.refusals.note(of, by, code, self.env.now.mono) {
            tracing::info!(%peer, function = %Title(function), "a call was rejected: {refusal}");
        }
    }

    /// FUN-27: records a refusal because of the types, and warns of each difference once.
    pub(super) fn refused_type(
        &mut self,
        of: (Direction, FunctionId, PeerId),
        layouts: &Layouts,
        difference: &Arc<str>,
    ) {
        let (direction, _, peer) = of;
        let (by, effect) = match direction {
            Direction::Called => (By::Them, "cannot call this handler"),
            Direction::Served => (By::Us, "not serving this caller"),
        };
        let refusal = Refusal { by, code: CloseCode::FUNCTION_OTHER_TYPE };
        if self.shared.refusals.note_difference(of, refusal, difference, self.env.now.mono) {
            let remedy = refusal.remedy().unwrap_or_default();
            tracing::warn!(%peer, function = %layouts.name, "{effect}: {difference}; {remedy}");
        }
    }

    /// Compares our layouts of a function with those that the peer has declared on a channel.
    pub(super) fn difference(
        &mut self,
        channel: ChannelId,
        function: &FunctionId,
        ours: Option<&Layouts>,
    ) -> Option<Arc<str>> {
        self.shared.channels.get_mut(&channel)?.declarations.difference(function, ours?)
    }

    /// Returns the outgoing RPC channel to a peer, opening it if needed. `None` if the peer is not
    /// connected.
    pub(super) fn channel_to(&mut self, peer: PeerId) -> Option<ChannelId> {
        if let Some(channel) = self.shared.ours.get(&peer) {
            return Some(*channel);
        }
        if self.is_me(&peer) {
            let [client, server] = LOOPBACK;
            self.shared.ours.insert(peer, client);
            self.shared.channels.insert(client, RpcChannel::new(peer, true, FrameReader::new()));
            self.shared.channels.insert(server, RpcChannel::new(peer, false, FrameReader::new()));
            return Some(client);
        }
        let channel = self.open(self.link(&peer)?);
        self.shared.ours.insert(peer, channel);
        self.shared.channels.insert(channel, RpcChannel::new(peer, true, FrameReader::new()));
        Some(channel)
    }

    /// Opens a channel for calls or probes.
    pub(super) fn open(&mut self, link: LinkId) -> ChannelId {
        let channel = self.shared.resources.next_channel(Protocol::Stream);
        self.out.push(Output::Open(link, channel));
        let head = Head::new().with(&header(frames::CALLS, 0));
        self.out.push(Output::Write(channel, head, Bytes::new()));
        channel
    }

    /// Writes the queued frames of an RPC channel, as far as flow control allows.
    pub(super) fn flush(&mut self, channel: ChannelId) {
        let Some(rpc) = self.shared.channels.get_mut(&channel) else { return };
        if LOOPBACK.contains(&channel) {
            self.shared.loopback_ready = true;
            return;
        }
        while let Some((head, body)) = rpc.next() {
            self.out.push(Output::Write(channel, head, body));
        }
    }

    /// Calls `act` with a call's RPC channel, if it exists, and then flushes the channel.
    pub(super) fn with_channel(
        &mut self,
        end: Option<(ChannelId, u64)>,
        act: impl FnOnce(&mut RpcChannel, u64),
    ) {
        let Some((channel, number)) = end else { return };
        if let Some(rpc) = self.shared.channels.get_mut(&channel) {
            act(rpc, number);
        }
        self.flush(channel);
    }

    /// Records that the application took bytes of a call's stream, and grants more credit if that is due.
    pub(super) fn took(&mut self, end: Option<(ChannelId, u64)>, bytes: u64) {
        let Some((channel, number)) = end else { return };
        if let Some(rpc) = self.shared.channels.get_mut(&channel) {
            let rtt = self.env.paths.long_rtt(&rpc.peer);
            rpc.taken(number, bytes, (rtt, self.env.now.mono), &self.shared.resources.budget);
        }
        self.flush(channel);
    }

    /// Closes an RPC channel and removes its state.
    pub(super) fn close(&mut self, channel: ChannelId, code: CloseCode) -> Option<RpcChannel> {
        let rpc = self.forget(channel)?;
        self.out.push(Output::Close(channel, code));
        Some(rpc)
    }

    /// Removes the state of a closed RPC channel.
    pub(super) fn forget(&mut self, channel: ChannelId) -> Option<RpcChannel> {
        let rpc = self.shared.channels.remove(&channel)?;
        if self.shared.ours.get(&rpc.peer) == Some(&channel) {
            self.shared.ours.remove(&rpc.peer);
        }
        self.shared.timers.cancel(&Timer::Idle(channel));
        Some(rpc)
    }

    /// FUN-21: ends a call because its other end has lost access. Returns `true` if the call had not
    /// been sent yet.
    pub(super) fn deny(&mut self, (channel, number): (ChannelId, u64), code: CloseCode) -> bool {
        let mut was_unsent = false;
        self.with_channel(Some((channel, number)), |rpc, _| was_unsent = rpc.deny(number, code));
        was_unsent
    }

    /// Checks a peer that calls this node. A delegate counts as its principal (LINK-45).
    pub(super) fn check_caller(
        &mut self,
        demands: &Demands,
        entry: &PeerEntry,
        stage: Stage,
    ) -> Result<(), CloseCode> {
        self.check_peer(demands, entry, entry.as_authorized(), stage)
    }

    /// Checks a peer that this node calls. A delegate meets no requirement (LINK-46).
    pub(super) fn check_handler(
        &mut self,
        demands: &Demands,
        entry: &PeerEntry,
        stage: Stage,
    ) -> Result<(), CloseCode> {
        self.check_peer(demands, entry, entry, stage)
    }

    /// Checks a peer against the predicate and ticket requirements, which see it as `authorized`, and
    /// schedules the next check. The error is the code to refuse it with.
    fn check_peer(
        &mut self,
        demands: &Demands,
        entry: &PeerEntry,
        authorized: &PeerEntry,
        stage: Stage,
    ) -> Result<(), CloseCode> {
        if !demands.can_refuse() {
            return Ok(());
        }
        let peer = entry.id();
        let mut subject = Subject::new(entry, stage, self.env.paths);
        subject.entry = authorized;
        subject.rtt = subject.rtt.or_else(|| self.rtt(&peer));
        let decision =
            demands.requirements().check(subject, &mut self.shared.resources, self.env.now);
        // All functions share one timer per peer.
        let timer = Timer::Recheck(peer);
        if let Some(at) = decision.recheck
            && self.shared.timers.at(&timer).is_none_or(|due| at < due)
        {
            self.shared.timers.set(timer, Some(at));
        }
        decision.with_code(CloseCode::FUNCTION_NOT_ALLOWED)
    }
}
