//! Three members of mosaik's Raft core, connected by a queue.

use std::collections::VecDeque;

use bytes::{BufMut as _, BytesMut};
use mosaik_proto::{
    Core as _, Outbox, PeerId,
    raft::{
        Action, Config, Input, Kind, LogIndex, Message, Origin, RaftCore, ReplicaId, Role,
        StorageId, Stored,
    },
    rng::Rng,
    streams::item,
    time::Instant,
};

use crate::{raft_rows::COMPACT_EVERY, steps::Case};

/// The members and the messages between them.
pub struct Cluster {
    members: Vec<RaftCore>,
    replicas: Vec<ReplicaId>,
    inbox: VecDeque<(usize, usize, Message)>,
    out: Outbox<Action>,
    outstanding: usize,
    payload: usize,
    batch: BytesMut,
    committed: u64,
    compacted: u64,
    messages: u64,
}

impl Cluster {
    /// Elects a leader, which proposes `outstanding` commands of `payload` bytes in each step.
    pub fn new(outstanding: usize, payload: usize) -> Self {
        let replicas: Vec<ReplicaId> = (0..3)
            .map(|n| ReplicaId { peer: PeerId::from_bytes([n + 1; 32]), id: StorageId([n; 16]) })
            .collect();
        let now = Instant::from_millis(1);
        let rng = Rng::new([7; 32]);
        let found = RaftCore::found(Config::new(replicas[0]), rng.clone(), now);
        let empty = |replica: &ReplicaId| {
            RaftCore::new(Config::new(*replica), Stored::default(), rng.fork("m"), now)
        };
        let members = std::iter::once(found).chain(replicas[1..].iter().map(empty)).collect();
        let mut group = Self {
            members,
            replicas: replicas.clone(),
            inbox: VecDeque::new(),
            out: Outbox::new(),
            outstanding,
            payload,
            batch: BytesMut::new(),
            committed: 0,
            compacted: 0,
            messages: 0,
        };
        group.handle(0, Input::Timeout);
        for at in 0..3 {
            for other in (0..3).filter(|other| *other != at) {
                group.handle(at, Input::Linked { replica: replicas[other], can_vote: true });
            }
        }
        group.deliver();
        group.step();
        assert_eq!(group.members[0].role(), Role::Leader);
        assert_eq!(group.members[0].membership().voters.len(), 3);
        assert!(!group.members[0].membership().is_joint());
        group
    }

    fn handle(&mut self, at: usize, event: Input) {
        self.members[at].handle(Instant::from_millis(1), event, &mut self.out);
        let replicas = &self.replicas;
        for action in self.out.drain() {
            match action {
                Action::Send { to, message } => {
                    let to = replicas
                        .iter()
                        .position(|id| *id == to)
                        .expect("the recipient is a member");
                    self.inbox.push_back((at, to, message));
                }
                Action::Apply(run) if at == 0 => self.committed += run.commands(),
                _ => {}
            }
        }
    }

    fn deliver(&mut self) {
        while let Some((from, to, message)) = self.inbox.pop_front() {
            self.messages += u64::from(!matches!(message, Message::Commit { .. }));
            let from = self.replicas[from];
            self.handle(to, Input::Message { from, message });
        }
    }
}

impl Case for Cluster {
    fn step(&mut self) {
        let before = self.committed;
        self.batch.reserve(self.outstanding * (item::SHORT + self.payload));
        for n in 0..self.outstanding {
            let length = item::short(self.payload).expect("the length fits a short prefix");
            self.batch.put_slice(&length);
            self.batch.put_bytes(n as u8, self.payload);
        }
        let (count, data) = (self.outstanding as u32, self.batch.split().freeze());
        let (kind, origin, asker) = (Kind::Commands, Origin::default(), None);
        self.handle(0, Input::Propose { kind, count, origin, data, asker });
        self.deliver();
        if self.committed - self.compacted >= COMPACT_EVERY {
            self.compacted = self.committed;
            for at in 0..3 {
                let commit = LogIndex(self.members[at].commit().0);
                self.handle(at, Input::Compact(commit));
            }
        }
        assert_eq!(self.committed - before, self.outstanding as u64);
    }

    /// Commit notifications are not counted.
    fn messages(&self) -> Option<u64> {
        Some(self.messages)
    }
}
