//! What callers and handlers share within a step: lines, timers, reports.

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use core::time::Duration;

use bytes::Bytes;

use super::{Action, Demands, Env, Report, frames, line::Line};
use crate::{
    core::Outbox,
    discovery::{Abilities, PeerEntry, PeerInfo},
    ids::{CallId, CallerId, ChannelId, FunctionId, InvocationId, LinkId, PeerId},
    limits,
    refusals::{By, Refusals},
    tickets::Leases,
    time::{Instant, TimerQueue},
    wire::{CloseCode, FrameReader, Head, Protocol, header},
};

/// The purpose of a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// A call had its time.
    Deadline(CallId),
    /// Ask again those who refused a call.
    Again(CallId),
    /// Ask a second handler as well.
    Hedge(CallId),
    /// Tickets of a handler are to be looked at.
    Tickets(PeerId),
    /// A line had no call for a while.
    Idle(ChannelId),
    /// A caller with a backlog tries its full handlers again.
    Probe(CallerId),
    /// A call has waited for a slot at this handler for too long.
    Queued(ChannelId, u64),
    /// A keyed call has run for too long.
    Keyed(InvocationId),
}

/// Which end of calls this node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Way {
    /// The peer serves the function.
    Called,
    /// This node does.
    Served,
}

/// Ids of our channels for calls begin here, within those for streams.
const FIRST: u64 = 1 << 40;

/// The calling and the serving end of the line on which a node calls itself. No transport sees these ids.
pub(super) fn loopback() -> [ChannelId; 2] {
    [FIRST - 2, FIRST - 1].map(|n| Protocol::Stream.channel(n))
}

/// True for a channel that this node opened for calls.
pub(crate) fn is_line(channel: ChannelId) -> bool {
    channel.0.is_multiple_of(2) && channel >= Protocol::Stream.channel(FIRST)
}

/// All lines, and what else both sides use.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) lines: BTreeMap<ChannelId, Line>,
    /// The lines on which we call, by peer.
    pub(super) ours: BTreeMap<PeerId, ChannelId>,
    opened: u64,
    pub(super) leases: Leases,
    /// The last refusal between the two ends of a function.
    pub(super) refusals: Refusals<(Way, FunctionId, PeerId)>,
    pub(super) timers: TimerQueue<Timer>,
    pub(super) reports: VecDeque<Report>,
    /// True if the loopback line may have frames to deliver.
    pub(super) loopback_ready: bool,
}

impl Shared {
    pub(super) const fn new() -> Self {
        Self {
            lines: BTreeMap::new(),
            ours: BTreeMap::new(),
            opened: 0,
            leases: Leases::new(),
            refusals: Refusals::new(),
            timers: TimerQueue::new(),
            reports: VecDeque::new(),
            loopback_ready: false,
        }
    }
}

/// A step: the facts, the shared state, and the outbox.
pub(super) struct Cx<'a> {
    pub(super) env: Env<'a>,
    pub(super) shared: &'a mut Shared,
    pub(super) out: &'a mut Outbox<Action>,
}

impl<'a> Cx<'a> {
    pub(super) fn is_me(&self, peer: &PeerId) -> bool {
        *peer == self.env.catalog.local_id()
    }

    /// The entry of a peer, or of this node.
    pub(super) fn entry(&self, peer: &PeerId) -> Option<&'a PeerEntry> {
        let catalog = self.env.catalog;
        let own = || catalog.local().filter(|_| self.is_me(peer)).map(|signed| signed.entry());
        catalog.get(peer).or_else(own)
    }

    /// The round-trip time to a peer that can be called now.
    pub(super) fn rtt(&self, peer: &PeerId) -> Option<Duration> {
        self.env.paths.rtt(peer).or_else(|| self.is_me(peer).then_some(Duration::ZERO))
    }

    pub(super) fn link(&self, peer: &PeerId) -> Option<LinkId> {
        self.env.paths.get(peer).map(|path| path.link)
    }

    /// True if a peer advertises an ability.
    pub(super) fn is_able(&self, peer: &PeerId, ability: Abilities) -> bool {
        self.entry(peer).is_some_and(|entry| entry.abilities().has(ability))
    }

    pub(super) const fn now(&self) -> Instant {
        self.env.now.mono
    }

    pub(super) fn report(&mut self, report: Report) {
        self.shared.reports.push_back(report);
    }

    /// Notes that one end refused a call. Logged once.
    pub(super) fn refused(&mut self, of: (Way, FunctionId, PeerId), code: CloseCode) {
        let (way, function, peer) = of;
        let by = if way == Way::Served { By::Us } else { By::Them };
        if let Some(refusal) = self.shared.refusals.note(of, by, code) {
            tracing::info!(%peer, %function, "a call does not run: {refusal}");
        }
    }

    /// The line on which we call a peer, opened if there is none. `None` without a link.
    pub(super) fn line_to(&mut self, peer: PeerId) -> Option<ChannelId> {
        if let Some(channel) = self.shared.ours.get(&peer) {
            return Some(*channel);
        }
        if self.is_me(&peer) {
            let [calling, serving] = loopback();
            self.shared.ours.insert(peer, calling);
            self.shared.lines.insert(calling, Line::new(peer, true, FrameReader::new()));
            self.shared.lines.insert(serving, Line::new(peer, false, FrameReader::new()));
            return Some(calling);
        }
        let link = self.link(&peer)?;
        let channel = Protocol::Stream.channel(FIRST + self.shared.opened);
        self.shared.opened += 1;
        self.out.push(Action::Open { link, channel });
        let head = Head::new().with(&header(frames::CALLS, 0));
        self.out.push(Action::Write { channel, head, body: Bytes::new() });
        self.shared.ours.insert(peer, channel);
        self.shared.lines.insert(channel, Line::new(peer, true, FrameReader::new()));
        Some(channel)
    }

    /// Sends what waits on a line, as far as there is room.
    pub(super) fn flush(&mut self, channel: ChannelId) {
        let Some(line) = self.shared.lines.get_mut(&channel) else { return };
        if loopback().contains(&channel) {
            self.shared.loopback_ready = true;
            return;
        }
        while let Some((head, body)) = line.next() {
            self.out.push(Action::Write { channel, head, body });
        }
    }

    /// Does something with the line of a call, if there is one, and sends what comes of it.
    pub(super) fn with_line(
        &mut self,
        end: Option<(ChannelId, u64)>,
        act: impl FnOnce(&mut Line, u64),
    ) {
        let Some((channel, number)) = end else { return };
        if let Some(line) = self.shared.lines.get_mut(&channel) {
            act(line, number);
        }
        self.flush(channel);
    }

    /// Ends a line, and forgets it.
    pub(super) fn close(&mut self, channel: ChannelId, code: CloseCode) -> Option<Line> {
        let line = self.forget(channel)?;
        self.out.push(Action::Close { channel, code });
        Some(line)
    }

    /// Forgets a line that ended.
    pub(super) fn forget(&mut self, channel: ChannelId) -> Option<Line> {
        let line = self.shared.lines.remove(&channel)?;
        if line.ours {
            self.shared.ours.remove(&line.peer);
        }
        self.shared.timers.cancel(&Timer::Idle(channel));
        Some(line)
    }

    /// Whether one end accepts the other; else the code to refuse it with. Sets the time of the next look at its
    /// tickets.
    pub(super) fn judge(&mut self, demands: &Demands, entry: &PeerEntry) -> Result<(), CloseCode> {
        let peer = entry.id();
        if !demands.require.accepts(&self.info(entry)) {
            return Err(CloseCode::FUNCTION_NOT_ALLOWED);
        }
        if demands.validators.is_empty() {
            return Ok(());
        }
        let verdict = self.shared.leases.judge(&demands.validators, entry, self.env.now);
        let next = match verdict {
            Ok(verdict) => Leases::next_look(verdict, self.env.now),
            Err(refusal) => refusal.may_pass().then(|| self.now() + limits::TICKET_LOOK),
        };
        let timer = Timer::Tickets(peer);
        let earlier = [self.shared.timers.at(&timer), next].into_iter().flatten().min();
        self.shared.timers.set(timer, earlier);
        verdict.map(drop).map_err(|why| why.code_for(entry, CloseCode::FUNCTION_NOT_ALLOWED))
    }

    /// The entry of a peer with the round-trip time to it.
    pub(super) fn info(&self, entry: &PeerEntry) -> PeerInfo {
        PeerInfo::new(entry.clone(), self.rtt(&entry.id()))
    }

    /// The calls on a line of which nothing was sent.
    pub(super) fn unsent(line: &Line) -> Vec<u64> {
        line.unsent().collect()
    }
}
