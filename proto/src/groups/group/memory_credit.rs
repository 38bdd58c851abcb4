//! Admits commands to memory: proposals before a leader appends them, and all others before they are
//! applied (MEM-19, MEM-22).
//!
//! What a command really adds is known only once it is applied. Each is therefore charged the most that
//! it can add, until a barrier shows that the driver's measurements include it.

use super::{memory_rooms, worker_rooms};
use crate::{
    admission::ContentSize,
    groups::{Output, context::Cx, member::LocalMember},
    limits,
    raft::LogIndex,
};

/// The bytes by which the content may still grow once the room has ended. On a leader they cover the
/// overwrites that a writer always admits (MEM-03), and on a voter also the small commands.
const LEADER_SLACK_BYTES: u64 = 288 * 1024;
const VOTER_SLACK_BYTES: u64 = 352 * 1024;
const LEARNER_SLACK_BYTES: u64 = 16 * 1024;
/// The bytes of values in a proposal that its writer's own check is trusted with, such as a lock's.
const SMALL_PROPOSAL_BYTES: u64 = 512;
/// The largest value that frees more than its encoding when it replaces another (MEM-03).
const REPLACEMENT_BYTES: u64 = limits::COMMAND_BYTES as u64 / 2;

/// The memory that admitted commands may have taken since it was last measured.
#[derive(Debug, Default)]
pub(super) struct MemoryCredit {
    /// The tenure that the other fields belong to, and whether this member leads.
    role: (u64, bool),
    /// On a leader, the least room for rewrites of a voter or worker (MEM-36), if one has a limit.
    voters_room: Option<u64>,
    /// On a leader, true if the quorum needs a voter that can store only removals.
    takes_only_removals: bool,
    charged: u64,
    settlement: Option<Settlement>,
    /// True if the next committed entries wait for the settlement.
    is_waiting: bool,
    /// The cost of the content when the room was first less than the slack, or than a batch.
    full_at: Option<u64>,
}

/// The charges that end once the state machine has applied the log up to an entry.
#[derive(Clone, Copy, Debug)]
struct Settlement {
    charged: u64,
    through: LogIndex,
    barrier: Option<u64>,
}

/// A room, and the memory by which the content may still grow once that has ended.
#[derive(Clone, Copy, Debug)]
struct Limit {
    room: u64,
    slack: u64,
}

/// The decision on a batch of commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Fits,
    /// That depends on what the earlier commands have taken.
    Wait,
    /// The commands need this much memory, which is not there.
    Lacks(u64),
}

impl MemoryCredit {
    /// Returns true unless a barrier has yet to be requested.
    pub(super) const fn is_idle(&self) -> bool {
        !matches!(self.settlement, Some(Settlement { barrier: None, .. }))
    }

    pub(super) const fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    pub(super) const fn limits_leader(&self) -> bool {
        self.voters_room.is_some()
    }

    /// Follows this member's role and the voters' rooms. Call it before commands are admitted.
    pub(super) fn update(&mut self, member: &LocalMember) {
        let role = (member.cluster.tenure(), member.cluster.leads());
        if self.role != role {
            *self = Self { role, ..Self::default() };
        }
        if member.cluster.leads() {
            let memory = &member.memory;
            let others = memory_rooms::of_voters(member).chain(worker_rooms::of_workers(member));
            let others = others.filter_map(|(peer, room)| {
                Some(memory.room_of(room, member.bonds.get(&peer)?.is_durable()))
            });
            self.voters_room = others.chain(memory.room.map(|own| own.room.rewrites)).min();
            self.takes_only_removals = memory_rooms::of_voters(member)
                .any(|(peer, _)| member.bonds.memory(&peer).is_saturated);
        }
        if self.full_at.is_some() && self.settlement.is_none() && !self.is_full(member) {
            self.full_at = None;
        }
    }

    /// Decides on a proposal. Its writer has applied MEM-03 to the rooms that it knows.
    pub(super) fn admit_proposal(&mut self, member: &LocalMember, batch: &[u8]) -> Verdict {
        if self.takes_only_removals
            && let Some(counter) = member.config.options.entry_counter
            && let Some(size) = counter.each(batch).flatten().next()
        {
            return Verdict::Lacks(size.bytes);
        }
        let limit = self.limit(member);
        let allowance = self.allowance_of(member, limit);
        let Some(size) = self.weigh(member, batch, allowance) else { return Verdict::Fits };
        let least = Self::least_cost(member, size);
        let most = member.memory.cost(size);
        let verdict = if most == 0 || size.bytes <= SMALL_PROPOSAL_BYTES {
            Verdict::Fits
        } else if least > allowance && !self.may_replace(member, size, limit) {
            Verdict::Lacks(least)
        } else if self.charged > allowance / 8 && self.charged.saturating_add(most) > allowance / 2
        {
            Verdict::Wait
        } else {
            Verdict::Fits
        };
        match verdict {
            Verdict::Fits => self.charge(member, most, allowance),
            _ => _ = self.begin_settlement(member),
        }
        verdict
    }

    /// Decides on the next committed commands.
    pub(super) fn admit_committed(&mut self, member: &LocalMember, batch: &[u8]) -> Verdict {
        let allowance = self.allowance(member);
        let Some(size) = self.weigh(member, batch, allowance) else { return Verdict::Fits };
        let most = member.memory.cost(size);
        if most > 0 && self.charged > 0 && self.charged.saturating_add(most) > allowance / 2 {
            self.is_waiting = true;
            // A new leader dispatches nothing more until then, so it cannot wait for the end of its log.
            self.begin_settlement(member).through = LogIndex(0);
            return Verdict::Wait;
        }
        // Writers have checked their commands against the room of a voter or worker that was present.
        let is_current = member.cluster.replica().is_some_and(|it| !it.is_catching_up());
        let is_checked = is_current && Self::limits_writes(member);
        let needed = if is_checked { Self::least_cost(member, size) } else { most };
        if needed > allowance
            && !(is_current && self.may_replace(member, size, Self::own_limit(member)))
        {
            return Verdict::Lacks(needed);
        }
        self.charge(member, most, allowance);
        Verdict::Fits
    }

    /// Records that commands are applied whatever they cost. The slack then begins after them.
    pub(super) const fn on_exempt(&mut self) {
        self.full_at = None;
    }

    /// Requests the barrier once the charged commands are dispatched.
    pub(super) fn request_barrier(&mut self, member: &LocalMember, cx: &mut Cx<'_>) {
        let Some(settlement) = self.settlement.as_mut().filter(|it| it.barrier.is_none()) else {
            return;
        };
        let last = member.cluster.raft().map_or(LogIndex(0), |raft| raft.log().last().index);
        if member.commands.dispatched() >= settlement.through.min(last) {
            let barrier = *settlement.barrier.insert(cx.next_serial());
            cx.report(member.config.id, Output::Barrier(barrier));
        }
    }

    pub(super) fn on_barrier(&mut self, member: &LocalMember, barrier: u64) {
        let Some(settled) = self.settlement.take_if(|it| it.barrier == Some(barrier)) else {
            return;
        };
        self.charged -= settled.charged;
        self.is_waiting = false;
        if self.is_full(member) {
            self.begin_slack(member);
        } else if self.charged <= self.limit(member).room {
            self.full_at = None;
        }
        if self.charged > self.allowance_of(member, self.limit(member)) / 8 {
            self.begin_settlement(member);
        }
    }

    /// Returns the memory that committed commands may take, before any charges.
    pub(super) fn allowance(&self, member: &LocalMember) -> u64 {
        self.allowance_of(member, Self::own_limit(member))
    }

    fn allowance_of(&self, member: &LocalMember, limit: Limit) -> u64 {
        let content = member.memory.cost(member.memory.content);
        let grown = content.saturating_sub(self.full_at.unwrap_or(content));
        limit.room.max(limit.slack.saturating_sub(grown))
    }

    /// Returns true if a batch beyond the allowance may only replace values, and the margin has room for
    /// it otherwise. If it does grow the content, it uses up the slack, so no second one follows.
    fn may_replace(&self, member: &LocalMember, size: ContentSize, limit: Limit) -> bool {
        let content = member.memory.content;
        let single = |it: ContentSize| {
            it.entries.saturating_mul(limits::ENTRY_MEMORY_BYTES).saturating_add(it.bytes)
        };
        let small = (single(content) + SMALL_PROPOSAL_BYTES).min(LEADER_SLACK_BYTES);
        single(size) <= (content.bytes / 4).clamp(small, REPLACEMENT_BYTES)
            && self.allowance_of(member, limit) >= limit.slack / 2
    }

    fn begin_slack(&mut self, member: &LocalMember) {
        self.full_at.get_or_insert_with(|| member.memory.cost(member.memory.content));
    }

    fn is_full(&self, member: &LocalMember) -> bool {
        let Limit { room, slack } = self.limit(member);
        room < slack.min(LEADER_SLACK_BYTES * member.memory.copies)
    }

    /// Returns the limit for new entries, which on a leader is that of all voters.
    fn limit(&self, member: &LocalMember) -> Limit {
        let slack = LEADER_SLACK_BYTES * member.memory.copies;
        self.voters_room.map_or_else(|| Self::own_limit(member), |room| Limit { room, slack })
    }

    fn limits_writes(member: &LocalMember) -> bool {
        member.cluster.holds() || worker_rooms::limits_writes(member)
    }

    fn own_limit(member: &LocalMember) -> Limit {
        let memory = &member.memory;
        match memory.room.filter(|_| Self::limits_writes(member)) {
            Some(own) => {
                Limit { room: own.room.rewrites, slack: VOTER_SLACK_BYTES * memory.copies }
            }
            None => Limit { room: memory.receivable(), slack: LEARNER_SLACK_BYTES * memory.copies },
        }
    }

    /// Returns what a batch may add, or charges it and returns `None` if it fits whatever it holds.
    fn weigh(&mut self, member: &LocalMember, batch: &[u8], allowance: u64) -> Option<ContentSize> {
        let counter = member.config.options.entry_counter?;
        let most = batch.len() as u64 * limits::MEMORY_EXPANSION;
        if self.charged.saturating_add(most) > allowance / 4 {
            return Some(counter.total(batch));
        }
        self.charge(member, most, allowance);
        None
    }

    /// Returns the cost of commands that overwrite as many entries as they can.
    const fn least_cost(member: &LocalMember, size: ContentSize) -> u64 {
        let entries = size.entries.saturating_sub(member.memory.content.entries);
        member.memory.cost(ContentSize { entries, ..size })
    }

    fn charge(&mut self, member: &LocalMember, bytes: u64, allowance: u64) {
        // A removal counts too, so that what it frees is measured before anything is found not to fit.
        self.charged = self.charged.saturating_add(bytes.max(1));
        if bytes > allowance {
            self.begin_slack(member);
        }
        if self.charged > allowance / 8 {
            self.begin_settlement(member);
        }
    }

    fn begin_settlement(&mut self, member: &LocalMember) -> &mut Settlement {
        // A leader appends the commands after it has charged them. Other members dispatch them at once.
        let raft = member.cluster.raft().filter(|_| member.cluster.leads());
        let through = raft.map_or(LogIndex(0), |raft| raft.log().last().index.next());
        self.settlement.get_or_insert(Settlement { charged: self.charged, through, barrier: None })
    }
}
