//! Progress of one member, as its leader sees it.

use alloc::collections::VecDeque;
use core::time::Duration;

use super::{Config, Health, Intake, Lag, LogIndex, Profile, ReplicaId};
use crate::{
    limits,
    support::{
        invariants::{Check, Invariants},
        meter::Meter,
    },
    time::Instant,
};

/// How the leader sends entries to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplicationMode {
    /// The match index is unknown, so the leader sends one message at a time.
    Probe {
        /// When the unanswered message was sent, if there is one.
        asked: Option<Instant>,
    },
    /// The logs match, so the leader pipelines messages within the window.
    Pipeline,
    /// The next entries are only in a snapshot, which the member fetches.
    Snapshot,
}

/// A member's part in the current roll call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RollCall {
    NotAsked,
    /// The member has to acknowledge this heartbeat round.
    Asked {
        round: u64,
        since: Instant,
    },
    /// The member has been silent for too long since it was asked.
    Missed {
        round: u64,
    },
    Answered,
}

/// The leader's view of one member's replication progress.
#[derive(Debug)]
pub(super) struct Progress {
    pub(super) replica: ReplicaId,
    pub(super) can_vote: bool,
    pub(super) linked: bool,
    pub(super) voter: bool,
    /// True if the replica can never vote again (RAFT-09).
    pub(super) superseded: bool,
    /// True if an operator asked to remove this voter, and it has not responded since.
    pub(super) evicted: bool,
    /// True if this voter was outside the quorum of the last of many fast commits, so that its
    /// entries may be batched (RAFT-22).
    pub(super) spare: bool,
    /// True if the member has been sent all available entries, and so is not catching up.
    pub(super) up_to_date: bool,
    pub(super) mode: ReplicationMode,
    /// The next entry to send.
    pub(super) next: LogIndex,
    pub(super) received: LogIndex,
    pub(super) durable: LogIndex,
    /// The commit index that was last sent to the member.
    pub(super) commit_sent: LogIndex,
    /// The last entry that the member proposed. It is notified as soon as that entry commits.
    pub(super) awaits: LogIndex,
    /// The latest heartbeat round that the member acknowledged.
    pub(super) round: u64,
    /// When the member last responded.
    pub(super) heard: Instant,
    /// When a message was last sent to the member.
    pub(super) sent: Instant,
    /// When the member disconnected, or `None` while it is connected.
    pub(super) lost: Option<Instant>,
    /// The appends in flight: the last index and the size of each.
    in_flight: VecDeque<(LogIndex, usize)>,
    bytes: usize,
    /// Measures the bytes that the member acknowledges.
    meter: Meter,
    /// The bytes that may be in flight (WIN-11).
    window: usize,
    /// The minimum round-trip time to the member, if it is high enough for the window to grow.
    pub(super) rtt: Option<Duration>,
    /// The free room in bytes in the member's channel (WIN-12).
    pub(super) channel_room: usize,
    /// The entry that a learner must store within an election timeout to count as caught up, and
    /// when that period began.
    goal: Option<(LogIndex, Instant)>,
    pub(super) caught_up: bool,
    pub(super) roll_call: RollCall,
    /// True until the member is first ready to vote on this connection.
    pub(super) is_newcomer: bool,
    /// What the host last reported about the member.
    pub(super) profile: Profile,
    /// When the member was last seen to be unresponsive, unusable or behind.
    unhealthy_at: Instant,
}

impl Progress {
    /// Returns `true` if the member is connected and eligible to become leader.
    pub(super) const fn may_lead(&self) -> bool {
        self.linked && self.can_vote && !matches!(self.profile.intake, Intake::Halted)
    }

    /// True if the member is disconnected, or has not responded within `timeout`.
    pub(super) fn is_unreachable(&self, timeout: Duration, now: Instant) -> bool {
        !self.linked || now.since(self.heard) > timeout
    }

    pub(super) fn health(&self, config: &Config, now: Instant) -> Health {
        if self.lost.is_some_and(|since| now.since(since) >= config.dead_voter_timeout) {
            Health::Expired
        } else if now.since(self.heard) > config.election_timeout {
            Health::Silent
        } else if !self.linked || self.has_missed_roll_call() {
            Health::Unreachable
        } else {
            Health::Responsive
        }
    }

    /// Samples the member's health at a heartbeat.
    pub(super) fn sample_health(&mut self, config: &Config, now: Instant) {
        let keeps_up = self.profile.is_usable && (self.voter || self.caught_up);
        if !keeps_up || self.health(config, now) != Health::Responsive {
            self.unhealthy_at = now;
        }
    }

    /// RAFT-40: true if the member has been healthy for long enough to displace another.
    pub(super) fn is_stable(&self, now: Instant) -> bool {
        self.is_healthy_for(limits::STABLE_AFTER, now)
    }

    pub(super) fn is_healthy_for(&self, time: Duration, now: Instant) -> bool {
        self.profile.is_usable && now.since(self.unhealthy_at) >= time
    }

    /// Creates the progress of a member with an unknown log. `last` is the first guess at the match
    /// index, and `channel_room` applies until the channel reports its free room.
    pub(super) fn new(
        replica: ReplicaId,
        last: LogIndex,
        channel_room: usize,
        now: Instant,
    ) -> Self {
        Self {
            replica,
            can_vote: true,
            linked: false,
            voter: false,
            superseded: false,
            evicted: false,
            spare: false,
            up_to_date: false,
            mode: ReplicationMode::Probe { asked: None },
            next: last.next(),
            received: LogIndex(0),
            durable: LogIndex(0),
            commit_sent: LogIndex(0),
            awaits: LogIndex(0),
            round: 0,
            heard: now,
            sent: now,
            lost: Some(now),
            in_flight: VecDeque::new(),
            bytes: 0,
            meter: Meter::default(),
            window: limits::APPEND_WINDOW,
            rtt: None,
            channel_room,
            goal: None,
            caught_up: false,
            roll_call: RollCall::NotAsked,
            is_newcomer: false,
            profile: Profile::default(),
            unhealthy_at: now,
        }
    }

    /// Records whether the member is connected. Messages may have been lost, so its log is probed
    /// again.
    pub(super) fn link(&mut self, linked: bool, now: Instant) {
        self.linked = linked;
        self.is_newcomer = linked;
        self.roll_call = RollCall::NotAsked;
        self.unhealthy_at = now;
        self.lost = if linked { None } else { Some(self.lost.unwrap_or(now)) };
        let nothing_known = self.received == LogIndex(0);
        self.restart(if nothing_known { self.next } else { self.received.next() });
    }

    /// Restarts replication at `next`, with one message at a time until the logs are known to
    /// match.
    pub(super) fn restart(&mut self, next: LogIndex) {
        self.mode = ReplicationMode::Probe { asked: None };
        self.next = next;
        self.in_flight.clear();
        self.bytes = 0;
    }

    /// Allows another probe after `timeout`, because a host may lose messages.
    pub(super) fn retry_probe(&mut self, timeout: Duration, now: Instant) {
        if let ReplicationMode::Probe { asked } = &mut self.mode {
            asked.take_if(|at| now.since(*at) >= timeout);
        }
    }

    /// Returns `true` if another append may be sent to the member.
    pub(super) fn has_room(&self) -> bool {
        match self.mode {
            ReplicationMode::Probe { asked } => asked.is_none(),
            ReplicationMode::Pipeline => {
                let spaced =
                    self.rtt.map_or(0, |rtt| rtt.as_micros() / limits::APPEND_SPACING.as_micros());
                let messages = (spaced as usize)
                    .clamp(limits::APPENDS_IN_FLIGHT, limits::APPENDS_IN_FLIGHT_MAX);
                // With nothing in flight the channel is empty, whatever was last reported of it.
                self.in_flight.is_empty()
                    || self.in_flight.len() < messages
                        && self.bytes < self.window
                        && self.channel_room > 0
            }
            ReplicationMode::Snapshot => false,
        }
    }

    /// Returns the bytes of entries that the next message may carry.
    pub(super) fn message_bytes(&self) -> usize {
        self.channel_room.clamp(limits::APPEND_BYTES_MIN, limits::APPEND_BYTES)
    }

    /// Records a sent append of `bytes` bytes with entries up to `last`.
    pub(super) fn send(&mut self, last: LogIndex, bytes: usize, now: Instant) {
        self.sent = now;
        if self.channel_room != usize::MAX {
            self.channel_room = self.channel_room.saturating_sub(bytes);
        }
        match &mut self.mode {
            ReplicationMode::Probe { asked } => *asked = Some(now),
            ReplicationMode::Pipeline | ReplicationMode::Snapshot => {
                if last >= self.next {
                    self.in_flight.push_back((last, bytes));
                    self.bytes += bytes;
                    self.next = last.next();
                }
            }
        }
    }

    /// Records that the member has received the entries up to `received`, and stored those up to
    /// `durable`.
    pub(super) fn matched(&mut self, received: LogIndex, durable: LogIndex) {
        self.received = self.received.max(received);
        self.durable = self.durable.max(durable);
        let in_flight = self.bytes;
        while let Some((_, bytes)) = self.in_flight.pop_front_if(|(at, _)| *at <= self.received) {
            self.bytes -= bytes;
        }
        let needed = self.meter.window((in_flight - self.bytes) as u64, self.rtt, self.heard);
        self.window = (needed.min(limits::APPEND_WINDOW_MAX) as usize).max(limits::APPEND_WINDOW);
        // RAFT-15: an answer to a heartbeat, or one that is sent while a probe still arrives, does
        // not answer the probe.
        if matches!(self.mode, ReplicationMode::Probe { .. }) && received < self.next.prev() {
            return;
        }
        self.next = self.next.max(self.received.next());
        if self.mode != ReplicationMode::Pipeline {
            self.restart(self.received.next());
            self.mode = ReplicationMode::Pipeline;
        }
    }

    /// RAFT-12: updates whether a learner is caught up, which means that within one election
    /// timeout it stored everything that was committed at its start (dissertation §4.2.1).
    pub(super) fn update_caught_up(
        &mut self,
        commit: LogIndex,
        timeout: Duration,
        now: Instant,
    ) -> bool {
        let (goal, since) = *self.goal.get_or_insert((commit, now));
        if self.durable >= goal {
            self.caught_up = now.since(since) < timeout || self.durable >= commit;
            self.goal = Some((commit, now));
        }
        self.caught_up
    }

    /// RAFT-12: stops counting a learner as caught up if it has been silent for `timeout`, even if
    /// it is still connected.
    pub(super) fn expire_caught_up(&mut self, timeout: Duration, now: Instant) {
        if now.since(self.heard) > timeout {
            (self.caught_up, self.goal) = (false, None);
        }
    }

    pub(super) const fn lag(&self) -> Lag {
        Lag {
            replica: self.replica,
            voter: self.voter,
            linked: self.linked,
            received: self.received,
            durable: self.durable,
        }
    }
}

impl Invariants for Progress {
    fn check_invariants(&self, check: &Check) {
        let bytes: usize = check.each(&self.in_flight).map(|(_, bytes)| bytes).sum();
        assert_eq!(self.bytes, bytes, "the bytes in flight to {:?}", self.replica);
        assert!(self.durable <= self.received, "more is durable than received: {self:?}");
    }
}
