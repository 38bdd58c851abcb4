use alloc::vec;

use super::*;
use crate::{
    groups::log_extent::LogExtent,
    raft::{Beginning, LogIndex, Position, Term},
    time::UnixMillis,
};

const L: Lineage = Lineage([1; 16]);
const M: Lineage = Lineage([2; 16]);
const FOUND: Step = Step::Start(Origin::Empty);

const fn at(term: u64, index: u64) -> Position {
    Position { term: Term(term), index: LogIndex(index) }
}

fn empty(peer: u8) -> MemberState {
    MemberState::empty(PeerId::from_bytes([peer; 32]))
}

fn learner(peer: u8, lineage: Lineage, commands: u64) -> MemberState {
    MemberState { lineage: Some(lineage), commands, end: at(1, commands), ..empty(peer) }
}

fn reader(peer: u8, lineage: Lineage, commands: u64) -> MemberState {
    MemberState { can_vote: false, is_reader_copy: true, ..learner(peer, lineage, commands) }
}

fn voter(peer: u8, lineage: Lineage, commands: u64) -> MemberState {
    MemberState { holds: true, established: commands > 0, ..learner(peer, lineage, commands) }
}

fn leader(peer: u8, lineage: Lineage, commands: u64) -> MemberState {
    MemberState { leads: true, ..voter(peer, lineage, commands) }
}

fn wait(blocker: Blocker) -> Step {
    Step::Wait(vec![blocker])
}

/// Returns the step of a diskless member whose bootstrap delay has passed, after `edit`.
fn step_if(own: MemberState, peers: &[MemberState], edit: impl Fn(&mut View)) -> Step {
    let is_expendable = own.holds && !own.established;
    let mut view = View {
        own,
        peers: peers.to_vec(),
        replica: ReplicaState { last_write: own.end, is_expendable, ..ReplicaState::default() },
        waits: Waits::default(),
        census: Census { reachable: 1, ready: 1, ..Census::default() },
        elapsed: Some(Delay::Bootstrap),
        is_forced: false,
    };
    edit(&mut view);
    decide(&view).step
}

fn step(own: MemberState, peers: &[MemberState]) -> Step {
    step_if(own, peers, |_| {})
}

#[test]
fn grp_10_nobody_bootstraps_beside_commands_or_voters() {
    assert_eq!(step(empty(1), &[]), FOUND);
    assert_eq!(step(empty(1), &[reader(2, L, 7)]), FOUND);
    assert_eq!(step(reader(1, L, 0), &[]), wait(Blocker::AnotherMember));
    assert_eq!(step(voter(1, L, 0), &[]), Step::Stay);
    assert_eq!(step(learner(1, L, 7), &[]), wait(Blocker::Commands));
    assert_eq!(step(empty(1), &[learner(2, L, 7)]), wait(Blocker::Commands));
    let worker = MemberState { can_vote: true, ..reader(2, L, 7) };
    assert_eq!(step(empty(1), &[worker]), wait(Blocker::Commands));
    assert_eq!(step(empty(1), &[voter(2, L, 3)]), Step::Join(L, Discard::Empty));
    let follower = MemberState { follows: true, ..learner(2, L, 0) };
    assert_eq!(step(empty(1), &[follower]), wait(Blocker::AnotherMember));
}

#[test]
fn grp_10_the_smallest_id_bootstraps_at_once() {
    let at_once = |own, peers: &[_]| step_if(own, peers, |view| view.elapsed = None) == FOUND;
    let observer = |peer| MemberState { can_vote: false, ..empty(peer) };
    assert!(at_once(empty(1), &[empty(2), empty(3)]));
    assert!(at_once(empty(2), &[observer(1), empty(3)]));
    assert!(!at_once(empty(2), &[empty(1), empty(3)]));
    assert!(!at_once(empty(2), &[observer(3)]));
    assert!(!at_once(empty(1), &[empty(2), learner(3, L, 0)]));
    assert!(!at_once(learner(1, L, 0), &[empty(2)]));
}

#[test]
fn grp_56_the_search_delays_a_bootstrap_and_a_first_write_but_no_join() {
    let searching = |own, peers: &[_]| step_if(own, peers, |view| view.waits.search = true);
    assert_eq!(searching(empty(1), &[empty(2)]), wait(Blocker::Search));
    assert_eq!(searching(leader(1, L, 0), &[]), wait(Blocker::Search));
    assert_eq!(searching(empty(1), &[leader(2, L, 3)]), Step::Join(L, Discard::Empty));
}

#[test]
fn grp_13_provisional_lineages_yield_to_a_higher_rank() {
    let yields = |own, other| matches!(step(own, &[other]), Step::Join(..));
    let open = |peer, lineage, n| MemberState { established: false, ..leader(peer, lineage, n) };
    let [old, new] = [(9, 1), (1, 2)].map(|(id, at)| Lineage::new([id; 16], UnixMillis(at)));
    for (lower, higher) in [
        (leader(1, M, 0), leader(2, L, 0)),
        (open(1, new, 9), open(2, old, 1)),
        (open(1, old, 0), open(2, new, 1)),
        (open(1, L, 9), leader(2, M, 3)),
        (leader(1, M, 0), voter(2, L, 3)),
        (leader(1, M, 0), learner(2, L, 3)),
    ] {
        assert!(yields(lower, higher) && !yields(higher, lower), "{lower:?} {higher:?}");
    }
    assert!(!yields(open(1, M, 1), voter(2, L, 3)));
}

#[test]
fn grp_14_established_lineages_never_yield() {
    let [a, b] = [leader(1, L, 3), leader(2, M, 9)];
    assert_eq!(step(a, &[b]), Step::Conflict(b.peer, M));
    assert_eq!(step(b, &[a]), Step::Conflict(a.peer, L));
}

#[test]
fn grp_14_an_expendable_loser_yields_only_to_a_cluster_that_continues() {
    let loser = MemberState { is_stopped: true, ..leader(1, L, 3) };
    let winner = leader(2, M, 9);
    let expendable = |own, other| step_if(own, &[other], |view| view.replica.is_expendable = true);
    let conflict = Step::Conflict(winner.peer, M);
    assert_eq!(expendable(loser, winner), Step::Yield(M));
    assert_eq!(expendable(loser, MemberState { is_stopped: true, ..winner }), conflict);
    assert_eq!(expendable(leader(1, L, 3), winner), conflict);
    assert_eq!(step(loser, &[winner]), conflict);
}

#[test]
fn grp_15_only_a_readers_copy_follows_a_stranger() {
    let stranger = leader(3, M, 9);
    assert_eq!(step(reader(1, L, 5), &[stranger]), Step::Join(M, Discard::ReaderCopy));
    assert_eq!(step(learner(1, L, 5), &[stranger]), wait(Blocker::OtherCluster(M)));
    assert_eq!(step(voter(1, L, 5), &[stranger]), Step::Stay);
    for fellow in [voter(2, L, 5), leader(2, L, 5)] {
        assert!(matches!(step(reader(1, L, 5), &[fellow, stranger]), Step::Wait(_)));
    }
}

#[test]
fn grp_15_a_voter_follows_only_a_running_fork_that_covers_it() {
    let own = MemberState { end: at(4, 9), ..voter(1, L, 5) };
    let follows = |fork| {
        step_if(own, &[fork], |view| view.replica.last_write = at(2, 7))
            == Step::Join(fork.lineage.unwrap(), Discard::Covered)
    };
    let by_count = |commands| MemberState { parent: Some(L), ..leader(2, M, commands) };
    let fork = |last_write, end| MemberState {
        inherited: Some(LogExtent { end, last_write }),
        ..by_count(5)
    };
    assert!(follows(fork(at(2, 7), at(2, 7))));
    assert!(follows(fork(at(2, 6), at(5, 7))), "the write was never committed");
    assert!(!follows(fork(at(2, 6), at(2, 6))));
    assert!(!follows(fork(at(3, 7), at(3, 7))), "as many commands, but another");
    assert!(!follows(MemberState { is_stopped: true, ..fork(at(2, 7), at(4, 9)) }));
    let lineage = Some(M.with_beginning(Beginning::Automatic));
    assert!(!follows(MemberState { lineage, ..fork(at(2, 7), at(2, 7)) }));
    assert!(follows(by_count(5)) && !follows(by_count(4)) && !follows(by_count(1 << 50)));
}

#[test]
fn grp_16_the_most_up_to_date_writer_of_a_cache_recovers() {
    let lost = |own: MemberState, peers: &[_], elapsed| {
        step_if(own, peers, |view| {
            view.replica.quorum = Quorum::Lost { has_survivor: own.holds, has_lost_disk: false };
            view.replica.accepts_loss = true;
            view.elapsed = elapsed;
        })
    };
    let recover = Step::Start(Origin::OwnLog);
    assert_eq!(
        lost(learner(2, L, 5), &[empty(1), learner(3, L, 5), reader(4, L, 6)], None),
        recover
    );
    let resigning = MemberState { can_vote: false, ..voter(1, L, 5) };
    assert_eq!(lost(resigning, &[], Some(Delay::Recovery)), recover);
    let durable = MemberState { is_durable: true, ..learner(3, L, 5) };
    for ahead in [learner(1, L, 5), learner(3, L, 6), durable] {
        assert_eq!(lost(learner(2, L, 5), &[ahead], None), wait(Blocker::AnotherMember));
    }
    assert_eq!(lost(voter(1, L, 5), &[], None), wait(Blocker::Delay(Delay::Recovery)));
    assert_eq!(lost(voter(1, L, 5), &[], Some(Delay::Recovery)), recover);
}
