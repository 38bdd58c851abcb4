//! Progress of one member, as its leader sees it.

use alloc::collections::VecDeque;
use core::time::Duration;

use super::{Lag, LogIndex, Seat};
use crate::{limits, time::Instant};

/// How the leader sends entries to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    /// Nobody knows yet where the two logs agree: one message at a time.
    Probe {
        /// When the unanswered message was sent, if there is one.
        asked: Option<Instant>,
    },
    /// The logs agree: messages follow each other without waiting, within the window.
    Stream,
    /// The next entries are only in a snapshot, which the member fetches.
    Snapshot,
}

/// The view that the leader has of one member.
#[derive(Debug)]
pub(super) struct Progress {
    pub(super) seat: Seat,
    pub(super) can_vote: bool,
    pub(super) linked: bool,
    pub(super) voter: bool,
    /// True if the member's peer is present under another seat (RAFT-09).
    pub(super) superseded: bool,
    /// True if an operator asked to remove this voter, and it has not responded since.
    pub(super) evicted: bool,
    /// True if the last of many quick commits did not need this voter (RAFT-22).
    pub(super) spare: bool,
    /// True if the last messages left no entry unsent: the member is not catching up.
    pub(super) level: bool,
    pub(super) pace: Pace,
    /// The next entry to send.
    pub(super) next: LogIndex,
    pub(super) received: LogIndex,
    pub(super) durable: LogIndex,
    /// The commit index that the member was told last.
    pub(super) told: LogIndex,
    /// The last entry whose commit the member waits for.
    pub(super) awaits: LogIndex,
    /// The latest round that the member answered.
    pub(super) round: u64,
    /// When the member answered last.
    pub(super) heard: Instant,
    /// When a message was last sent to the member.
    pub(super) sent: Instant,
    /// Since when the member cannot be reached.
    pub(super) lost: Option<Instant>,
    /// Messages under way: the last entry of each, and its bytes.
    flying: VecDeque<(LogIndex, usize)>,
    bytes: usize,
    /// The entry that a learner must reach within an election timeout, and since when.
    goal: Option<(LogIndex, Instant)>,
    pub(super) caught_up: bool,
}

impl Progress {
    /// True if the member is linked, and would lead if asked.
    pub(super) const fn may_lead(&self) -> bool {
        self.linked && self.can_vote
    }

    /// True if the member is disconnected, or has not responded within `timeout`.
    pub(super) fn is_unreachable(&self, timeout: Duration, now: Instant) -> bool {
        !self.linked || now.since(self.heard) > timeout
    }

    /// A member of which nothing is known yet; `last` is the first guess at where the logs agree.
    pub(super) fn new(seat: Seat, last: LogIndex, now: Instant) -> Self {
        Self {
            seat,
            can_vote: true,
            linked: false,
            voter: false,
            superseded: false,
            evicted: false,
            spare: false,
            level: false,
            pace: Pace::Probe { asked: None },
            next: last.next(),
            received: LogIndex(0),
            durable: LogIndex(0),
            told: LogIndex(0),
            awaits: LogIndex(0),
            round: 0,
            heard: now,
            sent: now,
            lost: Some(now),
            flying: VecDeque::new(),
            bytes: 0,
            goal: None,
            caught_up: false,
        }
    }

    /// Notes whether the member can be reached. Messages may be lost, so it is probed again.
    pub(super) fn link(&mut self, linked: bool, now: Instant) {
        self.linked = linked;
        self.lost = if linked { None } else { Some(self.lost.unwrap_or(now)) };
        let nothing_known = self.received == LogIndex(0);
        self.restart(if nothing_known { self.next } else { self.received.next() });
    }

    /// Sends from `next` on, one message at a time until logs are known to agree.
    pub(super) fn restart(&mut self, next: LogIndex) {
        self.pace = Pace::Probe { asked: None };
        self.next = next;
        self.flying.clear();
        self.bytes = 0;
    }

    /// Allows another probe after `patience`: not every host's links are reliable.
    pub(super) fn ask_again(&mut self, patience: Duration, now: Instant) {
        if let Pace::Probe { asked } = &mut self.pace {
            asked.take_if(|at| now.since(*at) >= patience);
        }
    }

    /// True if one more message may go.
    pub(super) fn has_room(&self) -> bool {
        match self.pace {
            Pace::Probe { asked } => asked.is_none(),
            Pace::Stream => {
                self.flying.len() < limits::APPENDS_IN_FLIGHT && self.bytes < limits::APPEND_WINDOW
            }
            Pace::Snapshot => false,
        }
    }

    /// Notes a message with entries up to `last`, of `bytes` in all.
    pub(super) fn send(&mut self, last: LogIndex, bytes: usize, now: Instant) {
        self.sent = now;
        match &mut self.pace {
            Pace::Probe { asked } => *asked = Some(now),
            Pace::Stream | Pace::Snapshot => {
                if last >= self.next {
                    self.flying.push_back((last, bytes));
                    self.bytes += bytes;
                    self.next = last.next();
                }
            }
        }
    }

    /// Notes that the member has every entry up to `received`, and on disk up to `durable`.
    pub(super) fn matched(&mut self, received: LogIndex, durable: LogIndex) {
        self.received = self.received.max(received);
        self.durable = self.durable.max(durable);
        while let Some((last, bytes)) = self.flying.front().copied() {
            if last > self.received {
                break;
            }
            self.flying.pop_front();
            self.bytes -= bytes;
        }
        // RAFT-15: an answer to a heartbeat, or one that is sent while a probe still arrives, does
        // not answer the probe.
        if matches!(self.pace, Pace::Probe { .. }) && received < self.next.prev() {
            return;
        }
        self.next = self.next.max(self.received.next());
        if self.pace != Pace::Stream {
            self.restart(self.received.next());
            self.pace = Pace::Stream;
        }
    }

    /// RAFT-12: a learner is caught up when it got, within an election timeout, what was committed
    /// when that time began (dissertation §4.2.1).
    pub(super) fn judge(&mut self, commit: LogIndex, patience: Duration, now: Instant) -> bool {
        let (goal, since) = *self.goal.get_or_insert((commit, now));
        if self.durable >= goal {
            self.caught_up = now.since(since) < patience || self.durable >= commit;
            self.goal = Some((commit, now));
        }
        self.caught_up
    }

    /// RAFT-12: a learner that was silent for `patience` may be gone, linked or not, and does not
    /// count as caught up any more.
    pub(super) fn doubt(&mut self, patience: Duration, now: Instant) {
        if now.since(self.heard) > patience {
            (self.caught_up, self.goal) = (false, None);
        }
    }

    pub(super) const fn lag(&self) -> Lag {
        Lag {
            seat: self.seat,
            voter: self.voter,
            linked: self.linked,
            received: self.received,
            durable: self.durable,
        }
    }
}
