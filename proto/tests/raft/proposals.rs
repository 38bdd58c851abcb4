//! How a host builds proposals, and what a malformed one causes.

use bytes::Bytes;
use mosaik_proto::{
    Core as _, Outbox,
    raft::{Action, Config, Fault, Input, Kind, Origin, RaftCore, Run},
    rng::Rng,
    time::Instant,
};

use crate::cluster::replica_id;

fn step(raft: &mut RaftCore, input: Input) -> Vec<Action> {
    let mut out = Outbox::new();
    raft.handle(Instant::ZERO, input, &mut out);
    out.drain().collect()
}

/// Returns the commands that an input commits.
fn commit(raft: &mut RaftCore, input: Input) -> Vec<Bytes> {
    let mut commands = Vec::new();
    for action in step(raft, input) {
        if let Action::Apply(run) = action {
            commands.extend(run.payloads());
        }
    }
    commands
}

fn leader() -> RaftCore {
    let mut raft = RaftCore::found(Config::new(replica_id(0, 0)), Rng::new([1; 32]), Instant::ZERO);
    step(&mut raft, Input::Timeout);
    raft
}

#[test]
fn commands_of_any_length_are_applied_as_proposed() {
    let raft = &mut leader();
    assert_eq!(commit(raft, Input::command("one")), ["one"]);
    let batch = [vec![], vec![1], vec![2; 40_000]];
    assert_eq!(commit(raft, Input::commands(&batch).unwrap()), batch);
    assert!(Input::commands(&batch[..0]).is_none());

    let commands = raft.log().runs_from_the_end().next().unwrap().clone();
    assert_eq!(Run { kind: Kind::Control, ..commands }.payloads().count(), 0);
}

#[test]
fn raft_36_a_malformed_proposal_is_reported_and_changes_nothing() {
    let raft = &mut leader();
    let last = raft.log().last();
    for (kind, count, data) in [
        (Kind::Commands, 1, "unframed"),
        (Kind::Commands, 2, "\0\x01a"),
        (Kind::Commands, 0, ""),
        (Kind::Control, 2, "control"),
        (Kind::Noop, 1, ""),
        (Kind::Membership, 1, "voters"),
    ] {
        let origin = Origin::default();
        let proposal = Input::Propose { kind, count, origin, data: data.into(), asker: None };
        let faulty = Action::Faulty { replica: raft.id(), fault: Fault::Nonsense };
        assert_eq!(step(raft, proposal), [faulty], "{kind:?} {count} {data:?}");
        assert_eq!(raft.log().last(), last);
    }
    assert_eq!(commit(raft, Input::command("next")), ["next"]);
}
