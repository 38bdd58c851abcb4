//! The Raft core, with the test in the role of the other members.

use std::time::Duration;

use bytes::Bytes;
use mosaik_proto::{
    Core as _,
    internal::Placement,
    raft::{
        Action, Append, Config, Fault, Input, Kind, LogIndex, Message, Origin, Position, RaftCore,
        Refused, ReplicaId, Role, Run, Snapshot, StorageId, Stored, Term, Write, sole,
    },
    rng::Rng,
    streams::item,
    time::Instant,
};
use mosaik_testkit::peers::id;

use super::harness::{assert_reached_all, step};

fn replica_id(name: &str) -> ReplicaId {
    ReplicaId { peer: id(name), id: StorageId([1; 16]) }
}

const fn at(term: u64, index: u64) -> Position {
    Position { term: Term(term), index: LogIndex(index) }
}

fn command() -> Bytes {
    let mut batch = Vec::new();
    item::append(&mut batch, &[7; 100]);
    batch.into()
}

/// Runs a step, and completes its writes.
fn run(raft: &mut RaftCore, input: Input) -> Vec<Action> {
    let mut actions = step(raft, Instant::ZERO, input);
    for at in 0..actions.len() {
        if let Action::Persist { ticket, .. } = actions[at] {
            actions.extend(run(raft, Input::Persisted(ticket)));
        }
    }
    actions
}

fn lead() {
    let config = Config { durable: true, ..Config::new(replica_id("a")) };
    let raft = &mut RaftCore::found(config, Rng::new([1; 32]), Instant::ZERO).paced();
    let propose = || Input::Propose {
        kind: Kind::Commands,
        count: 1,
        origin: Origin::default(),
        data: command(),
        asker: None,
    };
    assert_eq!(raft.deadline(), Some(Instant::ZERO));
    find!(run(raft, Input::Timeout), Action::Role { role: Role::Leader, .. });
    find!(run(raft, Input::BlockLeadership(true)), Action::Role { role: Role::Follower, .. });
    find!(run(raft, Input::BlockLeadership(false)), Action::Role { role: Role::Leader, .. });
    let applied =
        find!(run(raft, propose()), Action::Apply(it) if it.data == command() => it.clone());
    let last = raft.commit();
    find!(run(raft, Input::Read { id: 1 }), Action::ReadReady { id: 1, index } if *index == last);
    find!(run(raft, Input::RewriteState), Action::Persist { write, .. } if write.hard.is_some());

    let loaded = raft.log().bytes();
    run(raft, Input::Unload { tail: 0, applied: last });
    assert!(raft.log().bytes() < loaded);
    run(raft, Input::UnloadedWeights(vec![9_000]));
    assert_eq!(raft.log().unloaded_weights(LogIndex(0)), [9_000]);
    run(raft, Input::Page(vec![applied]));
    run(raft, Input::Release(last));
    run(raft, Input::LogLimit(0));
    find!(run(raft, propose()), Action::Refused(Refused::LogFull));
    run(raft, Input::Compact(last));
    assert_eq!(raft.log().base().index, last);

    run(raft, Input::Met(vec![replica_id("b")]));
    find!(run(raft, Input::Linked { replica: replica_id("b"), can_vote: true }), Action::Send { to, .. } if *to == replica_id("b"));
    for input in [
        Input::Placement(Placement::default()),
        Input::Channel { peer: id("b"), room: 0, rtt: None },
        Input::Evict(id("b")),
        Input::Transfer(None),
    ] {
        run(raft, input);
        assert_eq!(raft.role(), Role::Leader, "a learner is neither evicted nor made the leader");
    }
}

fn follow() {
    let base = Snapshot { membership: sole(replica_id("a")), ..Snapshot::default() };
    let stored = Stored { base: base.clone(), ..Stored::default() };
    let raft =
        &mut RaftCore::new(Config::new(replica_id("b")), stored, Rng::new([2; 32]), Instant::ZERO);
    let from_leader = |message| Input::Message { from: replica_id("a"), message };
    let append = |term| {
        let runs = vec![Run::empty(Term(term), LogIndex(1), Kind::Noop)];
        let append =
            Append { term: Term(term), prev: at(0, 0), runs, commit: LogIndex(0), round: 1 };
        from_leader(Message::Append(append))
    };
    run(raft, Input::Linked { replica: replica_id("a"), can_vote: true });
    run(raft, Input::Heartbeat(replica_id("a"), Duration::from_secs(5)));
    find!(run(raft, append(1)), Action::Role { leader: Some(_), .. });
    run(raft, Input::Receiving(replica_id("a")));
    assert!(
        raft.deadline() > Some(Instant::from_millis(10_000)),
        "it allows for the slow heartbeat"
    );
    find!(run(raft, append(2)), Action::Truncated(LogIndex(1)));
    find!(run(raft, Input::Committed(at(2, 1))), Action::Apply(_));
    find!(run(raft, append(3)), Action::Faulty { fault: Fault::ContradictsCommit, .. });
    find!(run(raft, Input::Throttle(true)), Action::Send { message: Message::Ack(_), .. });
    find!(
        run(raft, from_leader(Message::Behind { term: Term(3), round: 2, base: at(3, 9) })),
        Action::Fetch { .. }
    );
    run(raft, Input::Install { term: Term(3), snapshot: Snapshot { last: at(3, 9), ..base } });
    assert_eq!(raft.commit(), LogIndex(9));

    find!(run(raft, Input::SuspectLeader), Action::Role { leader: None, .. });
    run(raft, Input::VoteFloor(at(5, 20)));
    let vote = from_leader(Message::Vote { term: Term(4), last: at(3, 9), transfer: true });
    find!(run(raft, vote), Action::Send { message: Message::VoteReply { granted: false, .. }, .. });
    for input in [Input::CanVote(false), Input::Unlinked(replica_id("a")), Input::Campaign] {
        run(raft, input);
        assert_eq!(raft.role(), Role::Follower, "a learner does not campaign");
    }
}

/// RAFT-37
fn postpone() {
    let base = Snapshot { membership: sole(replica_id("a")), ..Snapshot::default() };
    let stored = Stored { base: base.clone(), ..Stored::default() };
    let config = Config { durable: true, ..Config::new(replica_id("b")) };
    let raft = &mut RaftCore::new(config, stored, Rng::new([3; 32]), Instant::ZERO);
    let append = |index: u64| {
        let runs = vec![Run::empty(Term(1), LogIndex(index), Kind::Noop)];
        let (prev, commit) = (at(u64::from(index > 1), index - 1), LogIndex(index));
        let append = Append { term: Term(1), prev, runs, commit, round: 1 };
        Input::Message { from: replica_id("a"), message: Message::Append(append) }
    };
    run(raft, Input::Linked { replica: replica_id("a"), can_vote: true });
    run(raft, Input::WriteBudget(Some(0)));
    for index in 1..=3 {
        find!(run(raft, append(index)), Action::Apply(_));
    }
    assert_eq!(raft.durable(), LogIndex(0));
    let rebase = Input::Rebase(Snapshot { last: at(1, 2), ..base });
    find!(run(raft, rebase), Action::Persist { write, .. } if write.reset.is_some());
    assert_eq!(raft.durable(), LogIndex(2));
    find!(run(raft, Input::StorePostponed), Action::Persist { write, .. } if write.runs.len() == 1);
    assert_eq!(raft.durable(), LogIndex(3));
}

#[test]
fn raft_leads_and_follows() {
    lead();
    follow();
    postpone();
    assert_reached_all(include_str!("../../src/raft/events.rs"), ["Input", "Action"]);
}

#[test]
fn a_stored_log_is_compacted_behind_a_snapshot() {
    let run = |term, first, count: u32| Run {
        term: Term(term),
        first: LogIndex(first),
        count,
        kind: Kind::Commands,
        origin: Origin { session: 1, number: first },
        data: command().repeat(count as usize).into(),
    };
    let snapshot =
        |last| Snapshot { last, membership: sole(replica_id("a")), ..Snapshot::default() };
    let runs = vec![run(1, 3, 3), run(2, 6, 2)];
    for (last, base, kept) in [
        (at(1, 1), at(1, 2), runs.clone()),
        (at(1, 2), at(1, 2), runs.clone()),
        (at(1, 3), at(1, 3), vec![run(1, 4, 2), run(2, 6, 2)]),
        (at(1, 5), at(1, 5), vec![run(2, 6, 2)]),
        (at(2, 7), at(2, 7), vec![]),
        (at(2, 9), at(2, 9), vec![]),
        // The log has another term at this index, so its later entries are not committed either.
        (at(3, 4), at(3, 4), vec![]),
    ] {
        let mut stored =
            Stored { base: snapshot(at(1, 2)), runs: runs.clone(), ..Stored::default() };
        stored.compact(snapshot(last));
        assert_eq!((stored.base.last, &stored.runs), (base, &kept), "behind {last:?}");

        // One write can replace the records of a compacted log.
        let Stored { hard, base, runs } = stored;
        let write = Write { reset: Some(base.clone()), truncate: None, runs, hard: Some(hard) };
        let mut read = Stored::default();
        read.apply(Write::decode(&write.encode()).unwrap()).unwrap();
        assert_eq!((read.base, read.runs), (base, kept));
    }
}
