//! Taking part in a history: founding one, following one, leaving one.

use alloc::vec::Vec;

use super::{
    History, LOST_STORE,
    bootstrap::Founding,
    phase::{Part, Phase},
    starts::Starts,
};
use crate::{
    groups::{Index, commands::control::Control, config::GroupConfig},
    ids::PeerId,
    raft::{self, Lineage, Membership, Raft, Run, Seat, SeatId, Snapshot, Stored, sole},
    rng::Rng,
    time::{Instant, Now, UnixMillis},
};

impl History {
    /// GRP-10: the part of the sole voter of a new lineage. Only an empty member founds: one with a copy
    /// leaves that first.
    pub(in crate::groups) fn found(&mut self, config: &GroupConfig, now: Now) -> Option<Part> {
        let (Phase::Empty, Some(seat)) = (&self.phase, self.store.seat) else { return None };
        self.founding = Founding::Idle;
        let lineage = Lineage::new(half(&mut self.rng), now.wall);
        let raft = Raft::found(raft_config(config, seat, lineage), self.fresh_rng(), now.mono);
        self.company.write_off();
        Some(Part::new(raft, sole(seat), 0).founded())
    }

    /// GRP-15: the part of an empty member in a lineage that another member has.
    pub(in crate::groups) fn follow(
        &mut self,
        lineage: Lineage,
        config: &GroupConfig,
        now: Instant,
    ) -> Option<Part> {
        let (Phase::Empty, Some(seat)) = (&self.phase, self.store.seat) else { return None };
        let config = raft_config(config, seat, lineage);
        let raft = Raft::new(config, Stored::default(), self.fresh_rng(), now);
        Some(Part::new(raft, Membership::default(), 0))
    }

    /// The beginning of a new lineage that is made from the whole log of this one.
    pub(in crate::groups) fn fork_base(&mut self) -> Option<Snapshot> {
        let (raft, seat) = (self.raft()?, self.store.seat?);
        let log = raft.log();
        let behind = log.runs().map(Run::commands).sum::<u64>();
        let (last, commands) = (log.base(), log.commands() - behind);
        let lineage = self.successor_lineage()?;
        Some(Snapshot { lineage, last, membership: sole(seat), commands })
    }

    /// The beginning of a new lineage for which the machine is frozen, with everything that it was handed.
    pub(in crate::groups) fn frozen_base(
        &mut self,
        handed: raft::LogIndex,
        commands: Index,
    ) -> Option<Snapshot> {
        let lineage = self.successor_lineage()?;
        let (raft, seat) = (self.raft()?, self.store.seat?);
        let last = raft::Position { term: raft.log().term_at(handed)?, index: handed };
        Some(Snapshot { lineage, last, membership: sole(seat), commands: commands.0 })
    }

    /// GRP-16, GRP-17: the part in a new lineage that begins behind `base` with the log of this one.
    pub(in crate::groups) fn fork(
        &mut self,
        base: Snapshot,
        config: &GroupConfig,
        now: Instant,
    ) -> Option<Part> {
        let seat = self.store.seat?;
        let (parent, commands) =
            self.part().map(|it| (it.lineage(), it.raft().log().commands()))?;
        let mark = Control::Fork { from: parent }.encode();
        let (config, rng) = (raft_config(config, seat, base.lineage), self.fresh_rng());
        let raft = Raft::fork(config, self.raft()?, base.clone(), mark, rng, now);
        self.company.write_off();
        Some(Part::new(raft, base.membership, base.commands).made_from(parent, Index(commands)))
    }

    /// The part that a store held.
    pub(in crate::groups) fn resume(
        &mut self,
        stored: Stored,
        config: &GroupConfig,
        now: Instant,
    ) -> Option<Part> {
        let Snapshot { lineage, membership, commands, .. } = stored.base.clone();
        let config = raft_config(config, self.store.seat?, lineage);
        let raft = Raft::new(config, stored, self.fresh_rng(), now);
        Some(Part::new(raft, membership, commands).resumed())
    }

    /// Takes part in a history from now on.
    pub(in crate::groups) fn enter(&mut self, part: Part) {
        self.phase = Phase::Member(part.into());
        self.tenure += 1;
    }

    // --- the store -------------------------------------------------------------------------

    /// Takes in a store that is open. What it remembers of itself and of others is in force; what
    /// it held of a history is to be [resumed](Self::resume).
    pub(in crate::groups) fn open(&mut self, seat: SeatId, boot: u64, starts: Vec<(Seat, u64)>) {
        self.store.seat = Some(Seat { peer: self.me, id: seat });
        self.store.life.boot = boot;
        let mark = starts.iter().find(|(seat, _)| *seat == LOST_STORE).map(|(_, mark)| *mark);
        self.past.on_mark(mark);
        self.starts = Starts::stored(starts);
        self.phase = Phase::Empty;
    }

    /// GRP-19: begins as an empty member under a new seat. One that is `durable` makes its store anew, which
    /// takes a while.
    pub(in crate::groups) fn begin_anew(&mut self, durable: bool) {
        self.tenure += 1;
        if durable {
            let given_up = matches!(self.phase, Phase::Loading { given_up: true, .. });
            self.phase = Phase::Loading { anew: true, given_up };
        } else {
            self.store.seat = Some(new_seat(self.me, &mut self.rng));
            self.phase = Phase::Empty;
        }
    }

    /// True if what is in the log of this member can live on nowhere else: it founded, and nobody joined.
    pub(in crate::groups) fn is_alone(&self) -> bool {
        self.part().is_some_and(Part::is_alone)
    }

    /// Keeps in mind, behind this history, whether a lost store is still to be refilled.
    pub(in crate::groups) fn keep_loss(&mut self) {
        let still = self.is_refilling();
        self.past.refilling(still);
    }

    /// Notes that the store lost what it held, or was overtaken.
    pub(in crate::groups) fn lose(&mut self, reached: Option<Index>) {
        // A store without commands is no loss.
        if reached != Some(Index::ZERO) {
            self.past.lose(reached);
        }
    }

    /// Notes that the store can neither be opened nor made anew for now.
    pub(in crate::groups) const fn give_up_store(&mut self) {
        if let Phase::Loading { given_up, .. } = &mut self.phase {
            *given_up = true;
        }
    }

    /// The id of a fork. It keeps the cluster's age, and counts as just older than its parent.
    fn successor_lineage(&mut self) -> Option<Lineage> {
        let created = self.part()?.lineage().created();
        Some(Lineage::new(half(&mut self.rng), UnixMillis(created.0.saturating_sub(1))))
    }

    fn fresh_rng(&mut self) -> Rng {
        Rng::new(self.rng.bytes())
    }
}

fn raft_config(config: &GroupConfig, seat: Seat, lineage: Lineage) -> raft::Config {
    let timing = &config.timing;
    raft::Config {
        seat,
        lineage,
        can_vote: config.can_vote,
        durable: config.durable,
        election_timeout: timing.election_timeout,
        election_jitter: timing.election_timeout_jitter,
        heartbeat: timing.heartbeat_interval,
        dead_voter_timeout: timing.dead_voter_timeout,
        max_voters: config.max_voters,
        founders: config.founders.clone(),
    }
}

/// A seat for a store that was not there before.
pub(in crate::groups) fn new_seat(me: PeerId, rng: &mut Rng) -> Seat {
    Seat { peer: me, id: SeatId(half(rng)) }
}

/// 128 random bits.
fn half(rng: &mut Rng) -> [u8; 16] {
    let mut bits = [0; 16];
    bits.copy_from_slice(&rng.bytes()[..16]);
    bits
}
