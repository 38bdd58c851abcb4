//! A cluster of three Raft members with no network delay.

use std::{collections::VecDeque, time::Duration};

use mosaik_proto::{
    Core as _, Outbox,
    raft::{
        Action, Config, Input, Kind, LogIndex, Message, Origin, RaftCore, ReplicaId, Stored, Ticket,
    },
    rng::Rng,
    streams::item,
    time::Instant,
};

use crate::cluster::replica_id;

pub(crate) struct Trio {
    pub(crate) members: Vec<RaftCore>,
    now: Instant,
    wires: VecDeque<(usize, usize, Message)>,
    /// The number of commit notifications sent to each member.
    pub(crate) words: [u32; 3],
    /// The number of messages with log entries sent to each member.
    pub(crate) appends: [u32; 3],
    /// The member that receives no messages, if any.
    pub(crate) deaf: Option<usize>,
    /// The writes of durable members that have not been synced.
    writes: VecDeque<(usize, Ticket)>,
}

impl Trio {
    /// Creates three up-to-date voters, led by the first.
    pub(crate) fn new() -> Self {
        Self::led_by(|leader| leader)
    }

    pub(crate) fn led_by(prepare: fn(RaftCore) -> RaftCore) -> Self {
        Self::start(prepare, false)
    }

    /// Like [`led_by`](Self::led_by), with members whose writes wait for [`sync`](Self::sync).
    pub(crate) fn durable(prepare: fn(RaftCore) -> RaftCore) -> Self {
        Self::start(prepare, true)
    }

    fn start(prepare: fn(RaftCore) -> RaftCore, durable: bool) -> Self {
        let (now, rng) = (Instant::from_millis(1), Rng::new([3; 32]));
        let config = |host| Config { durable, ..Config::new(replica_id(host, 0)) };
        let found = RaftCore::found(config(0), rng.fork("founder"), now);
        let empty = |host| RaftCore::new(config(host), Stored::default(), rng.fork("m"), now);
        let members = vec![prepare(found), empty(1), empty(2)];
        let (wires, words, appends, deaf) = Default::default();
        let mut trio = Self { members, now, wires, words, appends, deaf, writes: VecDeque::new() };
        trio.feed(0, Input::Timeout);
        trio.sync();
        for at in 0..3 {
            for other in (0..3).filter(|other| *other != at) {
                trio.feed(at, Input::Linked { replica: replica_id(other, 0), can_vote: true });
            }
        }
        trio.deliver();
        trio.sync();
        trio.propose(None);
        trio.sync();
        assert_eq!(trio.members[0].membership().voters.len(), 3);
        assert_eq!(trio.commits(), [trio.members[0].commit(); 3], "changes are sent immediately");
        (trio.words, trio.appends) = Default::default();
        trio
    }

    pub(crate) fn feed(&mut self, at: usize, event: Input) {
        let mut out = Outbox::new();
        self.members[at].handle(self.now, event, &mut out);
        for action in out.drain() {
            if let Action::Persist { ticket, .. } = action {
                self.writes.push_back((at, ticket));
            } else if let Action::Send { to, message } = action {
                let to = (0..3).find(|host| replica_id(*host, 0) == to).unwrap();
                self.words[to] += u32::from(matches!(message, Message::Commit { .. }));
                self.appends[to] += u32::from(matches!(message, Message::Append(_)));
                if self.deaf != Some(to) {
                    self.wires.push_back((at, to, message));
                }
            }
        }
    }

    pub(crate) fn deliver(&mut self) {
        while let Some((from, to, message)) = self.wires.pop_front() {
            self.feed(to, Input::Message { from: replica_id(from, 0), message });
        }
    }

    /// Completes all writes, including those that follow from them.
    pub(crate) fn sync(&mut self) {
        while let Some((at, ticket)) = self.writes.pop_front() {
            self.feed(at, Input::Persisted(ticket));
            self.deliver();
        }
    }

    pub(crate) fn propose_as(&mut self, kind: Kind, asker: Option<ReplicaId>) {
        let mut data = item::short(1).unwrap().to_vec();
        data.push(7);
        let (data, origin) = (data.into(), Origin::default());
        self.feed(0, Input::Propose { kind, count: 1, origin, data, asker });
        self.deliver();
    }

    pub(crate) fn propose(&mut self, asker: Option<ReplicaId>) {
        self.propose_as(Kind::Commands, asker);
    }

    /// Advances time, and fires the leader's timer whenever it is due.
    pub(crate) fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(at) = self.members[0].deadline().filter(|at| *at <= end) {
            self.now = at;
            self.feed(0, Input::Timeout);
            self.deliver();
        }
        self.now = end;
    }

    pub(crate) fn commits(&self) -> [LogIndex; 3] {
        [0, 1, 2].map(|at| self.members[at].commit())
    }

    /// Returns how far each follower's commit index is behind the leader's.
    pub(crate) fn behind(&self) -> [u64; 2] {
        let [leader, one, other] = self.commits();
        [leader.0 - one.0, leader.0 - other.0]
    }
}
