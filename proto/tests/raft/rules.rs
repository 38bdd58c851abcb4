//! Tests individual Raft rules with short scripted scenarios.

use std::collections::BTreeSet;

use mosaik_proto::{
    Core as _, Outbox,
    raft::{
        Action, Append, Config, Founders, HardState, Input, Kind, LogIndex, Message, Origin,
        Position, RaftCore, Role, Run, Stored, Term, Ticket,
    },
    rng::Rng,
    time::Instant,
};

use crate::{
    SECOND,
    cluster::{Cluster, replica_id},
    scenarios::{begun, formed},
};

/// A single durable follower, to which tests send messages directly.
struct Lone {
    raft: RaftCore,
    now: Instant,
}

impl Lone {
    fn new(stored: Stored) -> Self {
        let now = Instant::from_millis(1);
        let config = Config { durable: true, ..Config::new(replica_id(0, 0)) };
        let mut lone = Self { raft: RaftCore::new(config, stored, Rng::new([1; 32]), now), now };
        (1..4).for_each(|other| {
            lone.feed(Input::Linked { replica: replica_id(other, 0), can_vote: true });
        });
        lone
    }

    fn feed(&mut self, event: Input) -> Vec<Action> {
        let mut out = Outbox::new();
        self.raft.handle(self.now, event, &mut out);
        out.drain().collect()
    }

    fn hear(&mut self, from: usize, message: Message) -> Vec<Action> {
        self.feed(Input::Message { from: replica_id(from, 0), message })
    }

    /// Requests the follower's vote and completes its writes. Returns `None` if it does not
    /// respond.
    fn votes(&mut self, from: usize, term: u64) -> Option<bool> {
        let message =
            Message::Vote { term: Term(term), last: Position::default(), transfer: false };
        let mut said = self.hear(from, message);
        let tickets: Vec<Ticket> = said
            .iter()
            .filter_map(|action| match action {
                Action::Persist { ticket, .. } => Some(*ticket),
                _ => None,
            })
            .collect();
        tickets.into_iter().for_each(|ticket| said.extend(self.feed(Input::Persisted(ticket))));
        said.iter().find_map(|action| match action {
            Action::Send { message: Message::VoteReply { granted, .. }, .. } => Some(*granted),
            _ => None,
        })
    }
}

#[test]
fn raft_02_one_vote_per_term_also_after_a_restart() {
    let mut lone = Lone::new(Stored::default());
    assert_eq!(lone.votes(1, 5), Some(true));
    assert_eq!(lone.votes(1, 5), Some(true), "it may ask again");
    assert_eq!(lone.votes(2, 5), Some(false));
    // The vote is kept when the member steps down within a term.
    let hard = lone.raft.hard_state();
    assert_eq!(hard, HardState { term: Term(5), vote: Some(replica_id(1, 0)) });
    let mut again = Lone::new(Stored { hard, ..Stored::default() });
    assert_eq!(again.votes(2, 5), Some(false));
    assert_eq!(again.votes(2, 6), Some(true));
}

#[test]
fn raft_03_a_member_with_a_live_leader_does_not_disrupt_it() {
    let mut cluster = formed(3, true);
    let term = cluster.hosts[1].raft().term();
    let last = cluster.hosts[2].raft().log().last();
    let from = cluster.hosts[2].config.replica;
    let vote = |transfer| Message::Vote { term: Term(term.0 + 7), last, transfer };
    cluster.feed(1, Input::Message { from, message: vote(false) });
    cluster.feed(0, Input::Message { from, message: vote(false) });
    assert_eq!(cluster.hosts[1].raft().term(), term);
    assert_eq!(cluster.hosts[0].raft().role(), Role::Leader);
    cluster.feed(1, Input::Message { from, message: vote(true) });
    assert_eq!(cluster.hosts[1].raft().term(), Term(term.0 + 7), "the leader wished it");
}

#[test]
fn raft_10_no_change_before_an_entry_of_the_own_term_is_committed() {
    let mut cluster = formed(3, true);
    let leaver = cluster.hosts[0].config.replica;
    cluster.island(&[1, 2]);
    cluster.campaign(1);
    for _ in 0..20 {
        if cluster.hosts[1].raft().role() == Role::Leader {
            break;
        }
        for (from, to) in [(1, 2), (2, 1)] {
            cluster.write_all();
            cluster.deliver_one(from, to);
        }
    }
    assert_eq!(cluster.hosts[1].raft().role(), Role::Leader);
    cluster.hosts[0].config.can_vote = false;
    cluster.feed(0, Input::CanVote(false));
    cluster.net.heal_all();
    cluster.link(1, 0);
    assert!(
        cluster.hosts[1].raft().membership().lists(&leaver),
        "its first entry is not committed"
    );
    cluster.run(SECOND);
    assert!(!cluster.hosts[1].raft().membership().lists(&leaver));
}

#[test]
fn raft_11_a_sole_voter_persists_a_change_before_sending_it() {
    let mut cluster = begun(2, true);
    assert!(!cluster.hosts[0].raft().membership().is_joint());
    let change = cluster.hosts[0].raft().log().last().index;
    assert!(cluster.hosts[0].raft().durable() < change);
    while cluster.deliver_one(0, 1) {}
    assert!(cluster.hosts[1].raft().log().last().index < change, "not before it is written");
    cluster.write_of(0);
    while cluster.deliver_one(0, 1) {}
    assert_eq!(cluster.hosts[1].raft().log().last().index, change);
}

/// The followers have the first command, but the sole voter has persisted neither it nor the
/// membership change after it. The command must not commit, because that voter could crash and be
/// re-elected without it.
#[test]
fn raft_11_the_old_set_counts_until_the_change_is_written() {
    let mut cluster = begun(4, true);
    let command = cluster.hosts[0].raft().log().last().index.prev();
    for _ in 0..3 {
        for other in 1..4 {
            cluster.deliver_one(0, other);
            cluster.write_of(other);
            cluster.deliver_one(other, 0);
        }
    }
    let has_it = |host: &crate::cluster::Host| host.raft().durable() >= command;
    assert!(cluster.hosts[1..].iter().all(has_it) && !has_it(&cluster.hosts[0]));
    assert!(cluster.hosts[0].raft().commit() < command);
    cluster.write_of(0);
    cluster.run(SECOND);
    assert!(cluster.hosts[0].raft().commit() > command);
}

#[test]
fn raft_12_learners_get_committed_entries_only() {
    let mut cluster = begun(6, true);
    cluster.run(5 * SECOND);
    let voters = cluster.hosts[0].raft().membership().clone();
    let learner =
        cluster.hosts.iter().position(|host| !voters.lists(&host.config.replica)).unwrap();
    let commit = cluster.hosts[0].raft().commit();
    // The leader can reach only the learner, which does not count as a voter.
    cluster.can_vote(learner, false);
    cluster.island(&[0, learner]);
    assert!(cluster.propose(0));
    cluster.pump();
    assert_eq!(cluster.hosts[learner].raft().log().last().index, commit);
}

/// An unresponsive learner whose link is still up must not replace a voter that leaves. It would
/// not know that it votes, and one more failure would lose the quorum.
#[test]
fn raft_12_a_learner_that_is_silent_gets_no_vote() {
    let mut cluster = begun(6, true);
    cluster.run(5 * SECOND);
    let voters = cluster.hosts[0].raft().membership().clone();
    let listed = |host: usize| voters.lists(&cluster.hosts[host].config.replica);
    let learner = (0..6).find(|host| !listed(*host)).unwrap();
    let leaver = (1..6).find(|host| *host != learner).unwrap();
    cluster.deaf.insert(learner);
    cluster.run(3 * SECOND);
    assert!(cluster.propose(0));
    cluster.can_vote(leaver, false);
    cluster.run(3 * SECOND);
    let lists = |cluster: &Cluster, host: usize| {
        let membership = cluster.hosts[0].raft().membership();
        (membership.lists(&cluster.hosts[host].config.replica), membership.voters.len())
    };
    assert_eq!(lists(&cluster, leaver), (false, 4), "a leaving member is removed");
    assert_eq!(lists(&cluster, learner), (false, 4), "nobody knows that it is there");
    cluster.deaf.clear();
    cluster.run(3 * SECOND);
    assert_eq!(lists(&cluster, learner), (true, 5));
}

/// Returns durable hosts, the first of which has just bootstrapped with these initial members.
fn with_founders(hosts: usize, founders: Founders) -> Cluster {
    let mut cluster = Cluster::new(1, hosts, |_| true);
    cluster.hosts[0].config.founders = founders;
    let config = cluster.hosts[0].config.clone();
    cluster.hosts[0].raft = Some(RaftCore::found(config, Rng::new([9; 32]), cluster.now));
    cluster
}

/// Checks that the first command waits until all initial members can be made voters.
fn first_command_waits_for_the_third(founders: Founders) {
    let mut cluster = with_founders(3, founders);
    cluster.island(&[0, 1]);
    cluster.run(5 * SECOND);
    assert!(!cluster.propose(0), "one is missing");
    cluster.heal();
    cluster.run(SECOND);
    assert!(cluster.propose(0));
    cluster.run(SECOND);
    assert_eq!(cluster.hosts[0].raft().membership().voters.len(), 3);
}

#[test]
fn raft_14_founders_come_first() {
    first_command_waits_for_the_third(Founders::Count(3));
    let named = BTreeSet::from([replica_id(2, 0).peer]);
    first_command_waits_for_the_third(Founders::Named(named));
}

/// The founders stay connected. A learner's silence is noticed only at the next heartbeat.
#[test]
fn raft_14_a_leader_whose_founders_fall_silent_never_commits_without_them() {
    for hosts in [3, 4] {
        let mut accepted = 0;
        for tenths in 0..40 {
            let mut cluster = with_founders(hosts, Founders::Count(hosts));
            cluster.island(&Vec::from_iter(0..hosts));
            cluster.run(5 * SECOND);
            cluster.deaf.extend(1..hosts);
            cluster.run(SECOND * tenths / 10);
            if cluster.propose(0) {
                accepted += 1;
                let voters = cluster.hosts[0].raft().membership().voters.len();
                assert_eq!(voters, hosts, "after {tenths} tenths of a second");
            }
            cluster.run(SECOND);
            assert!(cluster.hosts[0].commands().is_empty());
        }
        assert!((1..40).contains(&accepted), "{accepted}");
    }
}

#[test]
fn raft_12_a_crash_never_keeps_the_first_command_without_its_voters() {
    let mut cluster = with_founders(3, Founders::Count(3));
    cluster.island(&[0, 1, 2]);
    cluster.run(5 * SECOND);
    cluster.write_all();
    assert!(cluster.propose(0));
    cluster.crash_after(0, 1);
    cluster.restart(0);
    let raft = cluster.hosts[0].raft();
    assert_eq!((raft.log().commands(), raft.membership().voters.len()), (1, 3));
}

#[test]
fn raft_19_a_sole_voter_does_not_promote_the_silent_voter_that_it_has_dropped() {
    let mut cluster = formed(3, false);
    cluster.deaf.insert(1);
    cluster.run(3 * SECOND);
    cluster.can_vote(2, false);
    cluster.run(3 * SECOND);
    assert_eq!(cluster.hosts[0].raft().membership().replicas(), [cluster.hosts[0].config.replica]);
}

#[test]
fn raft_14_founders_count_only_once_the_leader_can_promote_them() {
    let mut cluster = with_founders(3, Founders::Count(3));
    cluster.island(&[0, 1, 2]);
    cluster.run(5 * SECOND);
    cluster.reboot(0);
    cluster.heal();
    cluster.campaign(0);
    // The vote becomes durable, but the first entry of the term does not.
    for _ in 0..10 {
        if cluster.leader().is_none() {
            cluster.write_one(0);
        }
        for learner in [1, 2] {
            cluster.deliver_one(0, learner);
            cluster.write_of(learner);
            cluster.deliver_one(learner, 0);
        }
    }
    assert_eq!(cluster.leader(), Some(0));
    assert!(!cluster.propose(0));
    cluster.run(SECOND);
    assert!(cluster.propose(0));
    assert_eq!(cluster.hosts[0].raft().membership().voters.len(), 3);
}

/// A long conflicting log suffix is replaced in a few round trips, by skipping whole terms.
#[test]
fn raft_15_a_long_conflict_is_resolved_by_term() {
    let mut cluster = formed(3, true);
    cluster.island(&[]);
    (0..500).for_each(|_| assert!(cluster.propose(0)));
    let before = cluster.hosts[1].raft().log().last().index;
    cluster.net.heal_all();
    cluster.island(&[1, 2]);
    cluster.until("another leads", 30 * SECOND, |cluster| {
        cluster.leader().is_some_and(|leader| leader > 0)
    });
    cluster.run(SECOND);
    let leader = cluster.leader().unwrap();
    cluster.net.heal_all();
    cluster.link(0, leader);
    let mut rounds = 0;
    while cluster.hosts[0].raft().log().last() != cluster.hosts[leader].raft().log().last() {
        rounds += 1;
        assert!(rounds < 10, "{}", cluster.describe());
        while cluster.deliver_one(leader, 0) {}
        cluster.write_all();
        while cluster.deliver_one(0, leader) {}
    }
    assert!(cluster.hosts[0].raft().commit() >= before);
}

/// The probe carries no entries if they are large or on disk, so it does not replace them.
#[test]
fn raft_15_entries_that_were_received_and_lost_are_sent_again() {
    let mut cluster = formed(3, true);
    let last = |cluster: &Cluster, host: usize| cluster.hosts[host].raft().log().last();
    (0..3).for_each(|_| cluster.propose_large(0, 300_000));
    // The response to the read's heartbeat tells the leader what has arrived.
    cluster.read(0);
    for _ in 0..3 {
        while cluster.deliver_one(0, 2) {}
        while cluster.deliver_one(2, 0) {}
    }
    let received = last(&cluster, 0).index;
    let is_unstored =
        |lag: mosaik_proto::raft::Lag| lag.received == received && lag.durable < received;
    assert!(
        cluster.hosts[0]
            .raft()
            .lags()
            .any(|lag| lag.replica == replica_id(2, 0) && is_unstored(lag))
    );
    cluster.crash_after(2, 0);
    cluster.restart(2);
    cluster.until("it has the entries", 5 * SECOND, |it| last(it, 2) == last(it, 0));
    assert_eq!(cluster.leader(), Some(0));
}

/// Resent entries that overlap the snapshot are not written again. Later entries are kept, because
/// they may have been acknowledged.
#[test]
fn raft_15_what_is_there_already_is_not_touched() {
    let run = |term, first, count| Run {
        term: Term(term),
        first: LogIndex(first),
        count,
        kind: Kind::Commands,
        origin: Origin::default(),
        data: vec![0; 2 * count as usize].into(),
    };
    let at = |term, index| Position { term: Term(term), index: LogIndex(index) };
    let append = |term, prev, runs, commit| {
        let (term, commit) = (Term(term), LogIndex(commit));
        Message::Append(Append { term, prev, runs, commit, round: 0 })
    };
    let mut lone = Lone::new(Stored::default());
    lone.hear(1, append(3, at(0, 0), vec![run(1, 1, 2), run(2, 3, 2), run(3, 5, 4)], 4));
    lone.feed(Input::Compact(LogIndex(4)));
    for (prev, runs) in [
        (at(1, 1), vec![run(1, 2, 1), run(2, 3, 2), run(3, 5, 2)]),
        (at(2, 4), vec![run(3, 5, 1)]),
        (at(3, 5), vec![run(3, 6, 2)]),
    ] {
        let said = lone.hear(2, append(4, prev, runs, 4));
        assert!(!said.iter().any(|action| matches!(action, Action::Truncated(_))));
        assert_eq!(lone.raft.log().last(), at(3, 8));
    }
    // An index that would overflow is rejected.
    let said = lone.hear(2, append(4, at(4, u64::MAX), vec![run(4, u64::MAX, 1)], 4));
    assert!(said.iter().any(|action| matches!(action, Action::Faulty { .. })));
}

/// A new leader first sends only the first entry of its term, because logs rarely differ before it.
#[test]
fn raft_15_a_new_leader_does_not_send_the_log_again() {
    let mut cluster = formed(3, true);
    (0..100).for_each(|_| assert!(cluster.propose(0)));
    cluster.run(SECOND);
    let before = cluster.hosts[1].raft().log().last();
    cluster.island(&[1, 2]);
    cluster.campaign(1);
    cluster.play(&[(1, 2), (2, 1)], |cluster| cluster.leader() == Some(1));
    let Some(Message::Append(append)) = cluster.waiting(1, 2) else { panic!("it sends entries") };
    assert_eq!((append.prev, append.runs.len()), (before, 1));
}

#[test]
fn raft_17_leadership_is_not_transferred_to_an_unreachable_member() {
    let mut cluster = formed(3, true);
    cluster.unlink(0, 2);
    let to = cluster.hosts[2].config.replica;
    cluster.feed(0, Input::Transfer(Some(to)));
    assert!(cluster.propose(0));
}

#[test]
fn raft_14_the_named_come_before_others() {
    let named = BTreeSet::from([replica_id(1, 0).peer, replica_id(2, 0).peer]);
    let mut cluster = Cluster::with(1, 5, |config| Config {
        founders: Founders::Named(named.clone()),
        max_voters: 3,
        ..config
    });
    cluster.run(SECOND);
    assert!(cluster.propose(0));
    cluster.run(SECOND);
    let voters = cluster.hosts[4].raft().membership();
    assert!((0..3).all(|host| voters.lists(&replica_id(host, 0))), "{voters:?}");
}

/// A leader at its limit of local reads still answers read requests from followers.
#[test]
fn raft_18_a_question_is_not_dropped() {
    let mut cluster = formed(3, true);
    cluster.island(&[]);
    (0..mosaik_proto::limits::READS).for_each(|_| {
        cluster.read(0);
    });
    let read = cluster.read(1);
    cluster.net.heal(0, 1);
    cluster.link(0, 1);
    cluster.run(SECOND);
    assert_eq!(cluster.leader(), Some(0));
    assert!(cluster.hosts[1].reads.contains_key(&read));
}

#[test]
fn raft_18_what_waits_is_bounded() {
    let mut cluster = formed(3, true);
    cluster.island(&[]);
    let before = cluster.refused;
    let limit = mosaik_proto::limits::READS;
    (0..limit + 5).for_each(|_| {
        cluster.read(0);
    });
    assert_eq!(cluster.refused, before + 5);
}

#[test]
fn raft_19_a_dead_voter_is_replaced_or_dropped() {
    let mut cluster = formed(6, true);
    let voters = cluster.hosts[0].raft().membership().clone();
    let spare = cluster.hosts.iter().position(|host| !voters.lists(&host.config.replica)).unwrap();
    let dead = (1..6).find(|host| *host != spare).unwrap();
    let gone = cluster.hosts[dead].config.replica;
    cluster.crash(dead);
    cluster.run(SECOND);
    let voters = cluster.hosts[0].raft().membership();
    assert!(!voters.lists(&gone) && voters.lists(&cluster.hosts[spare].config.replica));
    // No learner can replace the next two voters. One is removed, but the group keeps at least
    // three.
    for host in (1..6).filter(|host| *host != dead).take(2) {
        cluster.crash(host);
        cluster.run(SECOND);
        assert!(
            cluster.hosts[0].raft().membership().lists(&cluster.hosts[host].config.replica),
            "not yet"
        );
        cluster.run(70 * SECOND);
    }
    assert_eq!(cluster.hosts[0].raft().membership().voters.len(), 3);
}
