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
    /// True if a member may have passed its writes to one that was heard before it.
    must_ask_again: bool,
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
    /// Its first announcement or its answer, so that writes cannot postpone the end, and the channel.
    goal: Option<(Vector, ChannelId)>,
    /// Since when it has been without a connection, refused, or not a member.
    absent_since: Option<Instant>,
    is_overdue: bool,
    /// True if it was asked again, and has not answered.
    is_asked: bool,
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
        let heard = self.to_ask_again().filter(|peer| !self.awaited.contains_key(peer));
        self.awaited.keys().copied().chain(heard)
    }

    /// Returns true if the join would have to replace a channel that this member closed.
    pub(super) fn needs(&self, peer: &PeerId) -> bool {
        self.phase == Phase::Alone
            || self.awaited.contains_key(peer)
            || self.knows_few() && self.known.contains(peer)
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
        channels: &mut Channels,
        seen: &Vector,
        cx: &Cx<'_>,
    ) -> bool {
        self.deadline = None;
        if !channels.values().any(|channel| channel.is_ready()) {
            self.on_alone(members, seen, cx);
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
        let before: Vec<_> = self.awaited.keys().copied().collect();
        // Ending one wait can start or shorten others.
        let mut changed = true;
        while changed {
            self.deadline = None;
            changed = self.end_search(cx) | self.start_waits();
            changed |= self.end_waits(members, channels, seen, cx);
            changed = changed || self.ask_again(members, channels);
        }
        if self.phase == Phase::Waiting && self.pending() == 0 {
            *self = Self { phase: Phase::Joined, has_ended: true, ..Self::default() };
        }
        self.is_joined() || !self.awaited.keys().copied().eq(before)
    }

    fn on_alone(&mut self, members: &Members, seen: &Vector, cx: &Cx<'_>) {
        self.has_ended |= members.len() == 0 && !cx.shared.search.is_running(cx.now());
        if core::mem::take(&mut self.phase) != Phase::Alone {
            // Only the members that are known to have more are remembered.
            self.awaited.retain(|_, wait| wait.has_more_than(seen));
            self.awaited.values_mut().for_each(|wait| wait.absent_since = None);
            self.known = self.awaited.keys().copied().collect();
            self.queue.clear();
            self.confirmed = false;
        }
    }

    /// Stops adding members once the search has ended. Returns true if it did.
    fn end_search(&mut self, cx: &Cx<'_>) -> bool {
        let (Phase::Searching(since), mut search) = (self.phase, cx.shared.search) else {
            return false;
        };
        let now = cx.now();
        // Each new peer with a wrong clock extends the node's wait, but must not hold up a join.
        search.seeds_until = search.seeds_until.map(|at| at.min(since + limits::EVENTUAL_SKEW));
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
        let (now, count) = (cx.now(), self.awaited.len());
        let pending = self.pending();
        self.awaited.retain(|peer, wait| {
            let channel = channels.get(peer).filter(|channel| channel.is_ready());
            if let Some(channel) = channel {
                self.must_ask_again |= wait.on_announcement(channel);
            }
            if !wait.is_asked && wait.goal.as_ref().is_some_and(|(goal, _)| seen.covers(goal)) {
                return false;
            }
            // A member that is loading has a connection, but accepts no channel yet.
            let is_connected = is_admitted(peer, members) && cx.shared.links.contains_key(peer);
            let present = channel.is_some() || is_connected;
            wait.absent_since = if present { None } else { wait.absent_since.or(Some(now)) };
            let patience = match wait.goal {
                _ if self.confirmed => limits::EVENTUAL_ABSENT_CONFIRMED,
                Some(_) if members.knows(peer) && wait.has_more_than(seen) => {
                    limits::EVENTUAL_ABSENT_WITH_DATA
                }
                _ => limits::EVENTUAL_ABSENT,
            };
            let until = wait.absent_since.map(|since| since + patience);
            let is_overdue = until.is_some_and(|at| at <= now);
            self.must_ask_again |= is_overdue && !wait.is_overdue;
            wait.is_overdue = is_overdue;
            self.deadline = earliest([self.deadline, until.filter(|_| !is_overdue)]);
            true
        });
        let ended = self.awaited.len() != count || self.pending() < pending;
        let neighbours = || channels.values().filter(|channel| channel.is_ready());
        let confirms = |channel: &Channel| {
            channel.says(Flags::JOINED) && !channel.has.is_empty() && seen.covers(&channel.has)
        };
        let is_confirmed = !self.confirmed && neighbours().any(|channel| confirms(channel));
        self.confirmed |= is_confirmed;
        ended || is_confirmed
    }

    /// Asks for current announcements once all members are heard or given up. Returns true if it did.
    ///
    /// A member that answers on the same channel has not restarted in between. If all do, the
    /// answers cover all that they had at one instant, so no handover can slip between them.
    /// Above `EVENTUAL_JOIN_MEMBERS`, only the neighbours are asked.
    fn ask_again(&mut self, members: &Members, channels: &mut Channels) -> bool {
        let is_heard = |wait: &Wait| wait.is_overdue || wait.goal.is_some() && !wait.is_asked;
        if !self.must_ask_again || !self.awaited.values().all(is_heard) {
            return false;
        }
        self.must_ask_again = false;
        let mut peers = self.known.iter().chain(self.awaited.keys()).chain(channels.keys());
        if peers.next().is_none_or(|only| peers.all(|peer| peer == only)) {
            return false;
        }
        for channel in channels.values_mut().filter(|channel| channel.is_ready()) {
            // Among many members, the opener may be closing the channel, which would cost a round.
            if self.knows_few() || channel.ours || channel.was_told(Flags::NEEDED) {
                channel.request_refresh();
            }
            let wait = self.awaited.entry(channel.peer).or_default();
            wait.goal = Some((channel.has.clone(), channel.sender.channel));
            wait.is_asked = true;
        }
        // A member that was heard may be between two channels or connections.
        let admitted = self.to_ask_again().filter(|peer| is_admitted(peer, members));
        for peer in admitted.collect::<Vec<_>>() {
            self.awaited.entry(peer).or_default().is_asked = true;
        }
        true
    }

    /// Returns the members that are asked again even if they are outside the mesh.
    fn to_ask_again(&self) -> impl Iterator<Item = PeerId> {
        self.known.iter().copied().take_while(|_| self.knows_few())
    }

    fn knows_few(&self) -> bool {
        self.known.len() <= limits::EVENTUAL_JOIN_MEMBERS
    }

    fn pending(&self) -> usize {
        self.awaited.values().filter(|wait| !wait.is_overdue).count()
    }
}

impl Wait {
    fn has_more_than(&self, seen: &Vector) -> bool {
        self.goal.as_ref().is_some_and(|(goal, _)| !seen.covers(goal))
    }

    /// Updates the goal. Returns true if the member may have handed over writes and lost them.
    fn on_announcement(&mut self, channel: &Channel) -> bool {
        let id = channel.sender.channel;
        match &mut self.goal {
            Some((goal, of)) if *of == id => {
                if self.is_asked && !channel.is_refreshing() {
                    goal.clone_from(&channel.has);
                    self.is_asked = false;
                }
            }
            Some((goal, of)) if !self.is_asked && channel.has.covers(goal) => *of = id,
            // A first announcement does not show whether the member has just restarted.
            goal => {
                *goal = Some((channel.has.clone(), id));
                self.is_asked = false;
                return true;
            }
        }
        false
    }
}

fn is_admitted(peer: &PeerId, members: &Members) -> bool {
    members.get(peer).is_some_and(|member| !member.is_refused())
}
