//! The simulated clients of a group member. Each has at most one request in flight.

use std::{collections::BTreeMap, time::Duration};

use mosaik_proto::{rng::Rng, time::Instant};

use super::{GroupSpec, Op};
use crate::{checkers::groups::Asked, linearize::RegisterRet};

/// The next operation of a client.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ClientOp {
    Write(u8, Op),
    Read(u8),
}

/// A client that waits for an answer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Waiting {
    pub(crate) client: u64,
    pub(crate) key: u8,
    /// The operation that the client wants; `None` for a read.
    pub(crate) op: Option<Op>,
    /// The id of the request in the linearizability history.
    pub(crate) asked: Asked,
    pub(crate) called: Instant,
    /// The id of the command, if it is one.
    pub(crate) command: u64,
    /// Whether the command changed the register, once this node has applied it.
    pub(crate) answer: Option<bool>,
}

impl Waiting {
    /// Returns the result of a committed command, or `None` if it is not known on this node.
    pub(crate) fn heard(&self) -> Option<RegisterRet> {
        match self.op? {
            Op::Put(_) => Some(RegisterRet::Done),
            Op::Cas(..) => self.answer.map(RegisterRet::Swapped),
        }
    }
}

/// The clients of one group member.
#[derive(Debug)]
pub(crate) struct Clients {
    rng: Rng,
    clients: u64,
    think: Duration,
    keys: u8,
    reads: u32,
    /// The idle clients, each with the time of its next request.
    idle: BTreeMap<u64, Instant>,
    /// Clients that wait for a command, by its number in this group.
    pub(crate) writes: BTreeMap<u64, Waiting>,
    pub(crate) reading: BTreeMap<u64, Waiting>,
    next_read: u64,
    /// True once the clients have stopped sending requests.
    pub(crate) stopped: bool,
}

impl Clients {
    pub(crate) fn new(spec: &GroupSpec, rng: Rng) -> Self {
        Self {
            rng,
            clients: spec.clients,
            think: spec.think,
            keys: spec.keys.max(1),
            reads: spec.reads,
            idle: (0..spec.clients).map(|client| (client, Instant::ZERO)).collect(),
            writes: BTreeMap::new(),
            reading: BTreeMap::new(),
            next_read: 0,
            stopped: false,
        }
    }

    /// Returns the clients whose think time has elapsed, and marks them as busy.
    pub(crate) fn ready(&mut self, now: Instant) -> Vec<u64> {
        let ready: Vec<u64> = self
            .idle
            .iter()
            .filter(|(_, until)| **until <= now)
            .map(|(client, _)| *client)
            .collect();
        self.idle.retain(|_, until| *until > now);
        ready
    }

    /// Marks a client as idle for a random think time.
    pub(crate) fn rest(&mut self, client: u64, now: Instant) {
        // The manual client sends requests only when a test tells it to.
        if client >= self.clients {
            return;
        }
        let thinks = self.rng.below(self.think.as_nanos() as u64 + 1);
        self.idle.insert(client, now + Duration::from_nanos(thinks));
    }

    /// Generates a client's next operation. Writes use the unique value `fresh`.
    pub(crate) fn next_op(&mut self, fresh: u64) -> ClientOp {
        let key = self.rng.below(u64::from(self.keys)) as u8;
        if self.rng.chance(self.reads) {
            return ClientOp::Read(key);
        }
        ClientOp::Write(
            key,
            if self.rng.chance(250_000) {
                // The expected value is one of the last: sometimes the right one.
                let expected = fresh.checked_sub(1 + self.rng.below(4));
                Op::Cas(expected, fresh)
            } else {
                Op::Put(fresh)
            },
        )
    }

    /// Notes that the machine of this node applied a command, of whichever client.
    pub(crate) fn applied(&mut self, command: u64, changed: bool) {
        if let Some(waiting) = self.writes.values_mut().find(|one| one.command == command) {
            waiting.answer = Some(changed);
        }
    }

    pub(crate) fn padding(&mut self, most: u64) -> usize {
        self.rng.below(most + 1) as usize
    }

    pub(crate) const fn next_read(&mut self) -> u64 {
        self.next_read += 1;
        self.next_read
    }

    /// Returns a random delay until idle clients are polled again.
    pub(crate) fn pause(&mut self) -> Duration {
        Duration::from_micros(500 + self.rng.below(20_000))
    }

    /// Returns the number of clients that are waiting for a response.
    pub(crate) fn waiting(&self) -> usize {
        self.writes.len() + self.reading.len()
    }
}
