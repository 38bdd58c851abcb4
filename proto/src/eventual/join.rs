//! Decides when a replica has all that the reachable members had when it joined (EVT-23).

use alloc::{
    collections::{BTreeSet, VecDeque},
    vec::Vec,
};

use super::{
    channel::{Channel, Channels},
    context::Cx,
    frames::Flags,
    members::Members,
    vector::Vector,
};
use crate::{
    ids::{ChannelId, PeerId},
    limits,
    support::sorted::SortedMap,
    time::{Instant, earliest},
};

/// The members that a replica has yet to hear from. It starts again after the replica was alone.
#[derive(Debug, Default)]
pub(super) struct Join {
    phase: Phase,
    /// All members that were queued.
    known: BTreeSet<PeerId>,
    queue: VecDeque<PeerId>,
    awaited: SortedMap<PeerId, Wait>,
    /// True once the replica has had all of a neighbour that has data and has joined.
    confirmed: bool,
    /// True once a join has ended, or has found no member.
    has_ended: bool,
    deadline: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Alone,
    /// There has been a neighbour since this time, and the node may still find members.
    Searching(Instant),
    /// Members that appear from now on are not awaited.
    Waiting,
    Joined,
}

/// The wait for one member.
#[derive(Debug, Default)]
struct Wait {
    /// Its first announcement, so that a busy member cannot postpone the end, and the channel.
    goal: Option<(Vector, ChannelId)>,
    /// Since when it has been without a connection, refused, or not a member.
    absent_since: Option<Instant>,
    is_overdue: bool,
    /// True if it has left or lost writes, which it may have passed to a neighbour.
    has_left: bool,
}

impl Join {
    pub(super) fn is_joined(&self) -> bool {
        self.phase == Phase::Joined
    }

    pub(super) const fn has_ended(&self) -> bool {
        self.has_ended
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Returns the members to connect to.
    pub(super) fn awaited(&self) -> impl Iterator<Item = PeerId> {
        self.awaited.keys().copied()
    }

    /// Queues a member, if the search is running.
    pub(super) fn add(&mut self, peer: PeerId) {
        if matches!(self.phase, Phase::Searching(_)) && self.known.insert(peer) {
            self.queue.push_back(peer);
        }
    }

    /// Advances the join. Returns true if the members to connect to have changed.
    pub(super) fn advance(
        &mut self,
        members: &Members,
        channels: &Channels,
        seen: &Vector,
        cx: &Cx<'_>,
    ) -> bool {
        self.deadline = None;
        if !channels.values().any(|channel| channel.is_ready()) {
            self.on_alone(members, cx);
            return false;
        }
        match self.phase {
            Phase::Joined => return false,
            Phase::Alone => {
                self.phase = Phase::Searching(cx.now());
                members.shuffled().chain(channels.keys().copied()).for_each(|peer| self.add(peer));
            }
            Phase::Searching(_) | Phase::Waiting => {}
        }
        let before: Vec<_> = self.awaited().collect();
        // Ending one wait can start or shorten others.
        let mut changed = true;
        while changed {
            self.deadline = None;
            changed = self.end_search(cx) | self.start_waits();
            changed |= self.end_waits(members, channels, seen, cx);
        }
        if self.phase == Phase::Waiting && self.pending() == 0 {
            *self = Self { phase: Phase::Joined, has_ended: true, ..Self::default() };
        }
        !self.awaited().eq(before)
    }

    fn on_alone(&mut self, members: &Members, cx: &Cx<'_>) {
        self.has_ended |= members.len() == 0 && !cx.shared.search.is_running(cx.now());
        if core::mem::take(&mut self.phase) != Phase::Alone {
            // Only the members that are known to have more are remembered.
            self.awaited.retain(|_, wait| wait.goal.is_some());
            self.awaited.values_mut().for_each(|wait| wait.absent_since = None);
            self.known = self.awaited().collect();
            self.queue.clear();
            self.confirmed = false;
        }
    }

    /// Stops adding members once the search has ended. Returns true if it did.
    fn end_search(&mut self, cx: &Cx<'_>) -> bool {
        let (Phase::Searching(since), search) = (self.phase, cx.shared.search) else {
            return false;
        };
        let now = cx.now();
        let enough = self.confirmed.then(|| since + limits::EVENTUAL_ABSENT_CONFIRMED);
        if search.is_dialling_seeds(now) || search.looking && enough.is_none_or(|at| at > now) {
            let times = [enough, search.seeds_until].map(|at| at.filter(|at| *at > now));
            self.deadline = earliest(times);
            return false;
        }
        if !self.confirmed {
            // These nodes have the collection on disk, and are probably about to open it.
            let stores = cx.env.catalog.peers().filter(|entry| entry.stores(&cx.id));
            stores
                .filter(|entry| entry.id() != cx.shared.me)
                .for_each(|entry| self.add(entry.id()));
        }
        self.phase = Phase::Waiting;
        true
    }

    /// Takes members from the queue while there is room. Returns true if there were any.
    fn start_waits(&mut self) -> bool {
        let mut room = limits::EVENTUAL_JOIN_MEMBERS.saturating_sub(self.pending());
        if self.confirmed {
            // The neighbour has heard from the others, or from a member that has.
            let started = self.known.len() - self.queue.len();
            room = room.min(limits::EVENTUAL_JOIN_MEMBERS.saturating_sub(started));
        }
        let count = room.min(self.queue.len());
        self.awaited.extend(self.queue.drain(..count).map(|peer| (peer, Wait::default())));
        count > 0
    }

    /// Ends the waits that are over. Returns true if that changed anything.
    fn end_waits(
        &mut self,
        members: &Members,
        channels: &Channels,
        seen: &Vector,
        cx: &Cx<'_>,
    ) -> bool {
        let (now, count, mut ask_again) = (cx.now(), self.awaited.len(), false);
        self.awaited.retain(|peer, wait| {
            let channel = channels.get(peer).filter(|channel| channel.is_ready());
            if let Some(channel) = channel {
                wait.on_announcement(&channel.has, channel.sender.channel);
            }
            if wait.goal.as_ref().is_some_and(|(goal, _)| seen.covers(goal)) {
                ask_again |= wait.has_left;
                return false;
            }
            wait.has_left |= channel.is_none() && members.get(peer).is_none();
            // A member that is loading has a connection, but accepts no channel yet.
            let admitted = members.get(peer).is_some_and(|member| !member.is_refused());
            let present = channel.is_some() || admitted && cx.shared.links.contains_key(peer);
            wait.absent_since = if present { None } else { wait.absent_since.or(Some(now)) };
            let patience = match wait.goal {
                _ if self.confirmed => limits::EVENTUAL_ABSENT_CONFIRMED,
                Some(_) if members.knows(peer) => limits::EVENTUAL_ABSENT_WITH_DATA,
                _ => limits::EVENTUAL_ABSENT,
            };
            let until = wait.absent_since.map(|since| since + patience);
            let is_overdue = until.is_some_and(|at| at <= now);
            ask_again |= is_overdue && !wait.is_overdue;
            wait.is_overdue = is_overdue;
            self.deadline = earliest([self.deadline, until.filter(|_| !is_overdue)]);
            true
        });
        let ended = self.awaited.len() != count;
        let neighbours = || channels.values().filter(|channel| channel.is_ready());
        let confirms = |channel: &Channel| {
            channel.says(Flags::JOINED) && !channel.has.is_empty() && seen.covers(&channel.has)
        };
        let is_confirmed = !self.confirmed && neighbours().any(|channel| confirms(channel));
        self.confirmed |= is_confirmed;
        if ask_again {
            // An absent member may have passed its writes to a neighbour that was already heard.
            neighbours().for_each(|it| self.awaited.entry(it.peer).or_default().goal = None);
        }
        ended || ask_again || is_confirmed
    }

    fn pending(&self) -> usize {
        self.awaited.values().filter(|wait| !wait.is_overdue).count()
    }
}

impl Wait {
    fn on_announcement(&mut self, has: &Vector, channel: ChannelId) {
        match &mut self.goal {
            Some((_, of)) if *of == channel => {}
            Some((goal, of)) if has.covers(goal) => *of = channel,
            // This is the first, or the member has restarted and lost writes.
            goal => self.has_left |= goal.replace((has.clone(), channel)).is_some(),
        }
    }
}
