//! Phases: whether a member takes part in a history, and what it knows of that one.

use alloc::{boxed::Box, vec::Vec};
use core::time::Duration;

use crate::{
    core::{Core as _, Outbox},
    groups::{bonds::Bonds, index::Index},
    ids::PeerId,
    raft::{
        Action, Directive, Event, Lineage, LogIndex, Membership, Message, Position, Raft, Role,
        Run, Seat, Snapshot,
    },
    time::Instant,
    wire,
};

/// Whether a member takes part in a history.
#[derive(Debug)]
pub(in crate::groups) enum Phase {
    /// The store is being opened, or made anew.
    Loading {
        /// True if the old content of the store is given up.
        anew: bool,
        /// True if the store can neither be opened nor made anew, or is another's: the host may try
        /// again, but nobody waits for it.
        given_up: bool,
    },
    /// The member takes part in no history.
    Empty,
    /// The member has a log: as a voter, or as a copy.
    Member(Box<Part>),
}

/// A member's part in one history.
#[derive(Debug)]
pub(in crate::groups) struct Part {
    raft: Raft,
    /// The lineage that this one was made from, and the last command of that.
    parent: Option<(Lineage, Index)>,
    /// True if the lineage never yields: its log listed a second voter, or commands count (GRP-12).
    established: bool,
    /// True if this member founded the lineage in this life, and so saw all of its log.
    founded: bool,
    /// True if the log came from a store without a commit point: any part of it may be committed.
    commit_unknown: bool,
    /// Commands known to be committed.
    committed: u64,
    /// The voters in force behind the last entry that was handed over.
    voters: Membership,
    /// Members of this lineage that Raft was told of, and whether they may vote.
    linked: Vec<(Seat, bool)>,
    /// True if others were members: the log may live on elsewhere.
    shared: bool,
    /// The seats of everybody who is bonded, as Raft was told.
    met: Vec<Seat>,
    heard: Heard,
}

/// Facts about the leader that Raft does not keep.
#[derive(Debug, Default)]
struct Heard {
    leader: Option<Seat>,
    /// The commit index that the leader named first, until this member has reached it.
    goal: Option<LogIndex>,
    /// The sender of a large message that is arriving, and when Raft was told so last.
    receiving: Option<(Seat, Instant)>,
}

impl Part {
    /// A part of which nothing is known but what Raft has.
    pub(super) fn new(raft: Raft, voters: Membership, committed: u64) -> Self {
        Self {
            raft: raft.thrifty(),
            parent: None,
            established: false,
            founded: false,
            commit_unknown: false,
            committed,
            voters,
            linked: Vec::new(),
            shared: false,
            met: Vec::new(),
            heard: Heard::default(),
        }
    }

    /// Makes this the part of the founder.
    pub(super) const fn founded(mut self) -> Self {
        self.founded = true;
        self
    }

    /// Marks a part that was loaded from a store.
    pub(super) const fn resumed(mut self) -> Self {
        self.commit_unknown = true;
        self
    }

    /// Makes this a part in a lineage that was made from another.
    pub(super) const fn made_from(mut self, lineage: Lineage, commands: Index) -> Self {
        self.parent = Some((lineage, commands));
        self
    }

    // --- views -----------------------------------------------------------------------------

    pub(in crate::groups) const fn raft(&self) -> &Raft {
        &self.raft
    }

    pub(in crate::groups) const fn lineage(&self) -> Lineage {
        self.raft.lineage()
    }

    /// The lineage that this one was made from, and the last command of that.
    pub(in crate::groups) const fn parent(&self) -> Option<(Lineage, Index)> {
        self.parent
    }

    /// True if the lineage never yields.
    pub(in crate::groups) const fn is_established(&self) -> bool {
        self.established
    }

    /// Commands known to be committed.
    pub(in crate::groups) const fn committed(&self) -> u64 {
        self.committed
    }

    /// The commands that count as lost if this replica is discarded.
    pub(in crate::groups) fn at_stake(&self) -> u64 {
        if self.commit_unknown { self.raft.log().commands() } else { self.committed }
    }

    /// True if a committed or later voter set lists the peer.
    pub(in crate::groups) fn lists(&self, peer: &PeerId) -> bool {
        let mut sets = self.voters.sets().chain(self.raft.membership().sets());
        sets.any(|set| set.iter().any(|seat| seat.peer == *peer))
    }

    /// True if no other member can have the log: it is that of a founder whom nobody joined.
    pub(super) fn is_alone(&self) -> bool {
        self.raft.holds() && !self.established && !self.shared
    }

    /// True while this member may lack committed entries. A leader that has just begun, as after a
    /// restart of all, does not know yet what is committed: only an entry of its term says that all
    /// before it is (§6.4).
    pub(in crate::groups) fn is_catching_up(&self) -> bool {
        let (raft, commit) = (&self.raft, self.raft.commit());
        let certain = raft.log().term_at(commit) == Some(raft.term());
        let behind = self.heard.goal.is_some_and(|goal| commit < goal);
        !certain || self.heard.leader.is_none() || behind
    }

    /// The head of a snapshot behind an entry that was handed over.
    pub(in crate::groups) fn snapshot(&self, run: &Run, commands: Index) -> Snapshot {
        Snapshot {
            lineage: self.lineage(),
            last: run.end(),
            membership: self.voters.clone(),
            commands: commands.0,
        }
    }

    // --- Raft ------------------------------------------------------------------------------

    /// Feeds Raft.
    pub(in crate::groups) fn handle(
        &mut self,
        now: Instant,
        event: Event,
        out: &mut Outbox<Action>,
    ) {
        self.raft.handle(now, event, out);
    }

    /// Gives Raft a directive.
    pub(in crate::groups) fn direct(
        &mut self,
        now: Instant,
        directive: Directive,
        out: &mut Outbox<Action>,
    ) {
        self.raft.direct(now, directive, out);
    }

    /// Sets the log size at which proposals are refused.
    pub(in crate::groups) const fn limit_log(&mut self, bytes: u64) {
        self.raft.limit_log(bytes);
    }

    /// Counts the commands of a run that is committed.
    pub(in crate::groups) fn commit(&mut self, run: &Run) {
        self.committed += run.commands();
        self.commit_unknown = false;
    }

    /// Takes in another role or leader.
    pub(in crate::groups) fn on_role(&mut self, role: Role, leader: Option<Seat>) {
        if role == Role::Leader {
            (self.heard.leader, self.heard.goal) = (leader, None);
        }
    }

    /// Notes what a new leader calls committed: this member must reach that before it counts as up
    /// to date.
    pub(in crate::groups) fn hear(&mut self, leader: Seat, message: &Message) {
        let commit = match message {
            Message::Append(append) => append.commit,
            Message::Behind { base, .. } => base.index,
            _ => return,
        };
        if self.heard.leader != Some(leader) {
            self.heard.leader = Some(leader);
            self.heard.goal = Some(commit);
        }
    }

    /// GRP-08: notes that a large entry arrives. True if Raft is to be told so: about as often as a
    /// heartbeat would come.
    pub(in crate::groups) fn on_receiving(
        &mut self,
        from: Seat,
        now: Instant,
        pause: Duration,
    ) -> bool {
        let lately = |(last, at): (Seat, Instant)| last == from && now.since(at) < pause;
        let tell = !self.heard.receiving.is_some_and(lately);
        if tell {
            self.heard.receiving = Some((from, now));
        }
        tell
    }

    /// GRP-57: keeps this member from leading, or lets it. True if Raft has to look again.
    pub(in crate::groups) fn stand_back(&mut self, back: bool, now: Instant) -> bool {
        let changes = back != self.raft.stands_back();
        if changes {
            self.raft.stand_back(back, now);
        }
        changes
    }

    // --- members ---------------------------------------------------------------------------

    /// GRP-21: the seats of all bonded members, in whatever lineage, if they changed. A voter that
    /// came back empty is no voter any more, also where it found another lineage first.
    pub(in crate::groups) fn meet(&mut self, bonds: &Bonds) -> Option<Event> {
        let met = bonds.peers().map(|(peer, said)| Seat { peer, id: said.seat });
        let met: Vec<Seat> = met.collect();
        let news = self.met != met;
        news.then(|| {
            self.met.clone_from(&met);
            Event::Met(met)
        })
    }

    /// Events by which Raft learns of the members of its lineage that are bonded. `reads` says whether one is
    /// eligible as a voter.
    pub(in crate::groups) fn link(
        &mut self,
        bonds: &Bonds,
        admits: impl Fn(&PeerId) -> bool,
        reads: impl Fn(&PeerId) -> bool,
    ) -> Vec<Event> {
        let lineage = Some(self.lineage());
        let members = bonds.peers().filter(|(_, said)| said.lineage == lineage && !said.left);
        let mut wanted: Vec<(Seat, bool)> = members
            .filter(|(peer, _)| admits(peer))
            .map(|(peer, said)| {
                let can_vote = said.can_vote && reads(&peer);
                (Seat { peer, id: said.seat }, can_vote)
            })
            .collect();
        wanted.sort_unstable();
        self.shared |= !wanted.is_empty();
        let known = core::mem::replace(&mut self.linked, wanted);
        let stays = |seat: &Seat| self.linked.iter().any(|(linked, _)| linked == seat);
        let gone = known.iter().filter(|(seat, _)| !stays(seat));
        let mut events: Vec<Event> = gone.map(|(seat, _)| Event::Unlinked(*seat)).collect();
        let new = self.linked.iter().filter(|member| !known.contains(member));
        events.extend(new.map(|&(seat, can_vote)| Event::Linked { seat, can_vote }));
        events
    }

    /// Notes the heartbeat interval that each of them has when it leads.
    pub(in crate::groups) fn note_heartbeats(&mut self, bonds: &Bonds) {
        for (seat, _) in &self.linked {
            if let Some(heartbeat) = bonds.heartbeat(&seat.peer) {
                self.raft.note_heartbeat(seat, heartbeat);
            }
        }
    }

    // --- the log ---------------------------------------------------------------------------

    /// GRP-12: a lineage is established for ever once its log lists a second voter, or holds a command that
    /// `counts`: that the founder has on disk, or that founders were required for.
    pub(super) fn judge(&mut self, counts: bool) {
        if self.established {
            return;
        }
        let raft = &self.raft;
        let crowd = raft.membership().sets().any(|set| set.len() > 1);
        let kept = counts && raft.holds() && raft.log().commands() > 0;
        // A voter that did not found is the second that the log lists, even where the founder left
        // in the same change. Of a log without its beginning nobody knows who voted then.
        let heir = raft.holds() && !self.founded;
        let compacted = raft.log().base().index.0 > 0 && !self.founded;
        let handed_on = heir || compacted || self.parent.is_some();
        self.established |= crowd || kept || handed_on && raft.log().commands() > 0;
    }

    /// Takes in an entry with voters that is committed.
    pub(in crate::groups) fn on_voters(&mut self, run: &Run) {
        if let Ok(voters) = wire::decode::<Membership>(&run.data) {
            self.voters = voters;
        }
    }

    /// Takes in the committed entry that says what the lineage was made from.
    pub(in crate::groups) const fn on_forked(&mut self, from: Lineage, commands: Index) {
        self.parent = Some((from, commands));
    }

    /// Takes in the snapshot that the machine was restored from.
    pub(in crate::groups) fn on_installed(&mut self, snapshot: &Snapshot) {
        self.voters = snapshot.membership.clone();
    }

    /// Notes that Raft has the snapshot as well, as far as its log needs it. True if the log goes
    /// on behind the snapshot as it was: `base` is what it began with before.
    pub(in crate::groups) fn keeps_log(&mut self, snapshot: &Snapshot, base: Position) -> bool {
        if self.raft.commit() >= snapshot.last.index {
            self.committed = self.committed.max(snapshot.commands);
        }
        self.raft.log().base() == base
    }
}
