//! Tests restarts with and without data, non-voting replicas, leaving, and operator requests.

use std::{collections::BTreeSet, time::Duration};

use mosaik_group_host::disk::Contents;
use mosaik_proto::{
    groups::{Blocked, GroupConfig, Input, Notice, OperatorError, StoreFault},
    ids::RequestId,
};
use mosaik_testkit::size;

use crate::{
    PROBATION, SECOND,
    cluster::{Cluster, config, peer},
    deaths::cache,
};

pub(crate) fn durable() -> GroupConfig {
    GroupConfig { durable: true, ..config() }
}

/// A group whose members all vote, and which holds a few commands.
pub(crate) fn formed(
    seed: u64,
    hosts: usize,
    config: impl Fn(usize) -> GroupConfig,
) -> (Cluster, Vec<u64>) {
    let mut cluster = Cluster::elected(seed, hosts, config);
    if hosts > 2 && hosts.is_multiple_of(2) {
        cluster.stop_autopilot();
    }
    let mut commands = Vec::new();
    for at in 0..hosts {
        if cluster.hosts[at].config.can_vote {
            commands.push(cluster.execute(at));
        }
    }
    let all = commands.clone();
    cluster.until("everybody votes", 5 * SECOND, |cluster| {
        let ended = |c: &u64| cluster.hosts.iter().any(|host| host.outcomes.contains_key(c));
        cluster.is_settled() && all.iter().all(ended)
    });
    // The last change of voters may be under way still.
    cluster.run(Duration::from_millis(100));
    (cluster, commands)
}

/// Returns a [`formed`] group and its leader.
pub(crate) fn led(seed: u64, hosts: usize, of: impl Fn(usize) -> GroupConfig) -> (Cluster, usize) {
    let (cluster, _) = formed(seed, hosts, of);
    let leader = cluster.leader().unwrap();
    (cluster, leader)
}

/// Operations on several hosts at once.
impl Cluster {
    pub(crate) fn crash_all(&mut self, hosts: impl IntoIterator<Item = usize>) {
        hosts.into_iter().for_each(|at| self.crash(at));
    }

    pub(crate) fn start_all(&mut self, hosts: impl IntoIterator<Item = usize>) {
        hosts.into_iter().for_each(|at| self.start(at));
    }

    /// Crashes all these hosts, then restarts them.
    pub(crate) fn restart_all(&mut self, hosts: impl IntoIterator<Item = usize> + Clone) {
        self.crash_all(hosts.clone());
        self.start_all(hosts);
    }
}

/// Waits until all eligible hosts vote, and checks that they have applied these commands.
#[track_caller]
pub(crate) fn settles(cluster: &mut Cluster, what: &str, time: Duration, commands: &[u64]) {
    cluster.until(what, time, Cluster::is_settled);
    holds_all(cluster, commands);
}

/// Bootstraps three hosts and submits the first command. Returns the cluster, the leader and the
/// command.
fn begun(seed: u64) -> (Cluster, usize, u64) {
    let mut cluster = Cluster::elected(seed, 3, |_| config());
    cluster.run(Duration::from_millis(50));
    let leader = cluster.leader().unwrap();
    let command = cluster.execute(leader);
    (cluster, leader, command)
}

pub(crate) fn holds_all(cluster: &Cluster, commands: &[u64]) {
    for host in cluster.hosts.iter().filter(|host| host.is_up() && !host.closed) {
        for command in commands {
            let times = host.machine.commands().iter().filter(|c| *c == command).count();
            assert_eq!(times, 1, "command {command}\n{}", cluster.describe());
        }
    }
}

#[test]
fn grp_21_pair_of_memory_members_one_restarts() {
    for seed in 0..size::count(50) {
        let (mut cluster, commands) = formed(seed, 2, |_| config());
        let at = (seed % 2) as usize;
        cluster.crash(at);
        cluster.run(Duration::from_millis(500 * (seed % 9)));
        cluster.start(at);
        settles(&mut cluster, "both vote again", 10 * SECOND, &commands);
    }
}

#[test]
fn four_of_which_two_restart() {
    for seed in 0..size::count(50) {
        let (mut cluster, commands) = formed(seed, 4, |_| config());
        let gone = [(seed % 4) as usize, (seed / 4 % 3 + seed % 4 + 1) as usize % 4];
        cluster.crash_all(gone);
        cluster.run(Duration::from_millis(300 * (seed % 9)));
        cluster.start_all(gone);
        settles(&mut cluster, "all vote again", 20 * SECOND, &commands);
    }
}

#[test]
fn durable_members_that_all_restart_know_everything() {
    for seed in 0..size::count(50) {
        let (mut cluster, commands) = formed(seed, 3, |_| durable());
        cluster.restart_all(0..3);
        settles(&mut cluster, "serving again", 5 * SECOND, &commands);
    }
}

#[test]
fn a_sole_durable_member_serves_at_once_after_its_restart() {
    let (mut cluster, commands) = formed_alone(5);
    cluster.restart_all([0]);
    let took = cluster.until("serving", SECOND, |c| c.hosts[0].leads() && c.is_even());
    assert!(took < Duration::from_millis(50), "{took:?}");
    cluster.until("all is applied", SECOND, |c| c.hosts[0].machine.commands().len() == 3);
    holds_all(&cluster, &commands);
}

pub(crate) fn formed_alone(seed: u64) -> (Cluster, Vec<u64>) {
    let mut cluster = Cluster::new(seed, 1, |_| durable());
    cluster.until("a leader", 10 * SECOND, Cluster::has_leader);
    let commands: Vec<_> = (0..3).map(|_| cluster.execute(0)).collect();
    let last = commands[2];
    cluster.until("committed", SECOND, |cluster| cluster.committed(0, last));
    (cluster, commands)
}

#[test]
fn one_of_three_loses_its_store_and_is_refilled() {
    for seed in 0..size::count(50) {
        let (mut cluster, commands) = formed(seed, 3, |_| durable());
        let at = (seed % 3) as usize;
        let replica = cluster.hosts[at].status().replica;
        cluster.restart_from(at, None);
        cluster.until("all vote again", 10 * SECOND, Cluster::is_settled);
        assert_ne!(cluster.hosts[at].status().replica, replica);
        holds_all(&cluster, &commands);
    }
}

#[test]
fn grp_28_a_voter_with_a_new_replica_id_is_not_reported_as_gone() {
    // A second disk is lost while the first is being replaced. `recover` must accept the peers that
    // the status lists.
    let mut stopped = 0;
    for seed in 0..size::count(30) {
        let (mut cluster, commands) = formed(seed, 3, |_| durable());
        let leader = cluster.leader().expect("one leads");
        let (back, lost) = ((leader + 1) % 3, (leader + 2) % 3);
        let old = cluster.hosts[back].status().replica.expect("it votes");
        cluster.restart_from(back, None);
        let changes = |c: &Cluster| {
            c.hosts[leader]
                .status()
                .voters
                .iter()
                .any(|it| it.replica.peer == old.peer && it.replica != old)
        };
        cluster.until("the new replica is listed", 10 * SECOND, changes);
        cluster.restart_from(lost, None);
        cluster.run(20 * SECOND);
        let Some(Blocked::NeedsRecovery { lost: gone }) =
            cluster.hosts[leader].status().blocked.clone()
        else {
            // The membership change finished before the second disk was lost.
            continue;
        };
        stopped += 1;
        assert_eq!(gone, [peer(lost)]);
        let (request, gone) = (RequestId(1), gone.into_iter().collect());
        cluster.input(leader, Input::Recover { request, gone });
        cluster.until("all vote again", 10 * SECOND, Cluster::is_settled);
        assert_eq!(cluster.replies(leader), [(request, Ok(()))]);
        holds_all(&cluster, &commands);
    }
    assert!(stopped > size::count(20), "only {stopped} needed an operator");
}

#[test]
fn grp_17_two_of_three_lose_theirs_and_the_operator_recovers() {
    for seed in 0..size::count(50) {
        let (mut cluster, commands) = formed(seed, 3, |_| durable());
        for at in [0, 1] {
            cluster.crash(at);
            cluster.wipe(at);
        }
        let before = cluster.hosts[2].lineage();
        let (request, gone) = (RequestId(1), BTreeSet::from([peer(0), peer(1)]));
        cluster.input(2, Input::Recover { request, gone: BTreeSet::new() });
        cluster.run(5 * SECOND);
        cluster.start_all([0, 1]);
        cluster.run(20 * SECOND);
        assert_eq!(cluster.leader(), None, "the empties elect nobody");
        let blocked = cluster.hosts[2].status().blocked.clone();
        assert!(matches!(blocked, Some(Blocked::NeedsRecovery { .. })), "{blocked:?}");
        assert!(matches!(cluster.replies(2)[0], (_, Err(_))));
        cluster.input(2, Input::Recover { request, gone });
        cluster.until("all vote again", 10 * SECOND, Cluster::is_settled);
        assert_eq!(cluster.replies(2).last(), Some(&(request, Ok(()))));
        let status = cluster.hosts[0].status();
        assert_eq!(status.forked_from.map(|(lineage, _)| Some(lineage)), Some(before));
        holds_all(&cluster, &commands);
        // The result survives another restart.
        cluster.restart_all(0..3);
        settles(&mut cluster, "serving again", 5 * SECOND, &commands);
    }
}

/// A new leader reports nothing as committed until the first entry of its term commits.
#[test]
fn grp_28_after_a_restart_of_all_nobody_is_online_before_it_has_everything() {
    for seed in 0..size::count(30) {
        let (mut cluster, commands) = formed(seed, 3, |_| durable());
        cluster.restart_all(0..3);
        let mut seen = [false; 3];
        for _ in 0..100_000 {
            if seen == [true; 3] {
                break;
            }
            let end = cluster.now + 10 * SECOND;
            assert!(cluster.step(end), "nothing happens\n{}", cluster.describe());
            for at in (0..3).filter(|at| cluster.hosts[*at].status.is_some()) {
                let status = cluster.hosts[at].status();
                assert!(
                    !status.online || status.committed.0 >= commands.len() as u64,
                    "{status:?}"
                );
                seen[at] |= status.online;
            }
        }
        assert_eq!(seen, [true; 3]);
    }
}

/// If the log was compacted, the recovered cluster starts from its own snapshot.
#[test]
fn grp_17_recovery_of_a_compacted_log() {
    for seed in 0..size::pick(4, 20) {
        let small = |_| GroupConfig {
            snapshots: true,
            snapshot_after: 1_500,
            log_tail: 300,
            durable: seed % 4 > 0,
            ..config()
        };
        let (mut cluster, mut commands) = formed(seed, 3, small);
        for _ in 0..200 {
            let at = cluster.leader().unwrap();
            commands.push(cluster.execute(at));
            cluster.run(Duration::from_millis(2));
        }
        cluster.run(SECOND);
        cluster.until("all is even", 5 * SECOND, Cluster::is_settled);
        cluster.crash_all([0, 1]);
        cluster.run(5 * SECOND);
        let (request, gone) = (RequestId(1), BTreeSet::from([peer(0), peer(1)]));
        cluster.input(2, Input::Recover { request, gone });
        cluster.until("it serves alone", SECOND, |c| c.hosts[2].leads());
        assert_eq!(cluster.replies(2), [(request, Ok(()))]);
        commands.push(cluster.execute(2));
        cluster.run(SECOND);
        for at in [0, 1] {
            cluster.wipe(at);
            cluster.start(at);
        }
        settles(&mut cluster, "all vote again", 10 * SECOND + PROBATION, &commands);
        if seed % 4 > 0 {
            cluster.restart_all(0..3);
        }
        settles(&mut cluster, "serving again", 5 * SECOND, &commands);
    }
}

#[test]
fn grp_17_recovery_is_refused_where_it_would_lose() {
    let (mut cluster, _) = formed(9, 3, |_| durable());
    let gone = |peers: &[usize]| peers.iter().map(|at| peer(*at)).collect::<BTreeSet<_>>();
    let request = RequestId(1);
    cluster.input(0, Input::Recover { request, gone: gone(&[1]) });
    assert_eq!(cluster.replies(0), [(request, Err(OperatorError::NothingToRecover))]);
    cluster.partition(&[0]);
    cluster.run(10 * SECOND);
    cluster.input(0, Input::Recover { request, gone: gone(&[1]) });
    assert_eq!(cluster.replies(0)[1].1, Err(OperatorError::NotLinked(peer(2))));
    cluster.net.heal_all();
    cluster.partition(&[2]);
    cluster.partition(&[1]);
    cluster.join(&[0, 1]);
    let leader = cluster.until("a leader", 10 * SECOND, Cluster::has_leader);
    let _ = leader;
}

#[test]
fn grp_16_a_learner_continues_a_lost_cache() {
    // Five of six in-memory members vote. All five restart at once, and only the sixth keeps the
    // data.
    for seed in 0..size::count(20) {
        let mut cluster = Cluster::elected(seed, 6, |_| cache());
        let commands: Vec<_> = (0..6).map(|at| cluster.execute(at)).collect();
        cluster.until("five vote, all know", 5 * SECOND, |cluster| {
            cluster.hosts[cluster.leader().unwrap()].status().voters.len() == 5
                && cluster.hosts.iter().all(|host| host.machine.commands().len() == 6)
        });
        assert!(cluster.hosts.iter().all(|host| host.status().replica.is_some()));
        let voters: Vec<_> = (0..6).filter(|at| cluster.is_voter(*at)).collect();
        cluster.restart_all(voters);
        cluster.until("going on", 20 * SECOND, |c| c.is_formed() && c.is_even());
        assert!(cluster.hosts[0].status().forked_from.is_some());
        holds_all(&cluster, &commands);
    }
}

#[test]
fn grp_18_a_rolled_back_store_is_noticed() {
    for seed in 0..size::count(20) {
        let (mut cluster, mut commands) = formed(seed, 3, |_| durable());
        let copy = cluster.hosts[0].disk.copy();
        cluster.restart_all([0]);
        cluster.until("serving", 10 * SECOND, Cluster::is_settled);
        let at = cluster.leader().unwrap();
        commands.push(cluster.execute(at));
        cluster.until("even", 10 * SECOND, |c| {
            c.is_even() && c.hosts[0].machine.commands().len() == 4
        });
        let replica = cluster.hosts[0].status().replica;
        cluster.restart_from(0, copy);
        cluster.until("refilled", 10 * SECOND, |c| {
            c.is_full() && c.is_even() && c.hosts[0].status().replica != replica
        });
        let said = |notice: &Notice| matches!(notice, Notice::RolledBack(_));
        assert!(cluster.hosts.iter().any(|host| host.notices.iter().any(said)));
        holds_all(&cluster, &commands);
    }
}

#[test]
fn grp_24_leaving_leaders_stop_nobody_for_long() {
    for seed in 0..size::count(30) {
        let durable = seed % 2 == 1;
        let (mut cluster, leader) = led(seed, 3, |_| GroupConfig { durable, ..config() });
        let other = (leader + 1) % 3;
        cluster.input(leader, Input::Leave);
        let command = cluster.execute(other);
        let took = cluster.until("committed", SECOND, |c| c.committed(other, command));
        assert!(took < Duration::from_millis(100), "seed {seed}: {took:?}");
        cluster.until("left", 2 * SECOND, |cluster| cluster.hosts[leader].closed);
        cluster.until("another leads", SECOND, Cluster::is_formed);
        let voters = cluster.hosts[cluster.leader().unwrap()].status().voters.len();
        assert_eq!(voters, if durable { 3 } else { 2 });
    }
}

#[test]
fn grp_22_observers_copy_and_never_lead() {
    for seed in 0..size::count(20) {
        let observer = |at| GroupConfig { can_vote: at > 0, ..config() };
        let (mut cluster, commands) = formed(seed, 3, observer);
        holds_all(&cluster, &commands);
        cluster.crash_all([1, 2]);
        cluster.run(30 * SECOND);
        assert_eq!(cluster.leader(), None);
    }
}

#[test]
fn grp_23_an_observer_becomes_a_voter_and_back() {
    let (mut cluster, commands) = formed(4, 4, |at| GroupConfig { can_vote: at > 0, ..config() });
    cluster.set_can_vote(0, true);
    cluster.until("it votes", 5 * SECOND + PROBATION, Cluster::is_full);
    cluster.set_can_vote(0, false);
    settles(&mut cluster, "it does not", 5 * SECOND, &commands);
}

#[test]
fn grp_25_the_lead_is_handed_over() {
    for seed in 0..size::count(30) {
        let (mut cluster, leader) = led(seed, 3, |_| config());
        let to = (leader + 1) % 3;
        let request = RequestId(9);
        cluster.input(to, Input::Transfer { request, to: None });
        assert_eq!(cluster.replies(to), [(request, Err(OperatorError::NotLeader))]);
        cluster.input(leader, Input::Transfer { request, to: Some(peer(to)) });
        let took = cluster.until("it leads", SECOND, |c| c.hosts[to].leads());
        assert!(took < Duration::from_millis(50), "{took:?}");
        cluster.until("formed", SECOND, Cluster::is_formed);
        assert_eq!(cluster.replies(leader), [(request, Ok(()))]);
    }
}

#[test]
fn grp_26_a_failed_machine_hands_over() {
    for seed in 0..size::count(10) {
        let (mut cluster, leader) = led(seed, 3, |_| config());
        let at = mosaik_proto::raft::LogIndex(3);
        cluster.input(leader, Input::MachineFailed { at, what: "a panic".into() });
        cluster.until("another leads", SECOND, |c| c.leader().is_some_and(|l| l != leader));
        let blocked = cluster.hosts[leader].status().blocked.clone();
        assert!(matches!(blocked, Some(Blocked::Fenced(_))), "{blocked:?}");
        let other = (leader + 1) % 3;
        cluster.commit_within(other, SECOND);
    }
}

#[test]
fn first_command_with_two_learners_one_crashes() {
    for seed in 0..60 {
        let (mut cluster, leader, command) = begun(seed);
        cluster.run(Duration::from_micros(200 * (seed % 20)));
        let gone = (leader + 1) % 3;
        cluster.crash(gone);
        cluster.until("committed", SECOND, |c| c.committed(leader, command));
        cluster.start(gone);
        settles(&mut cluster, "all vote", 10 * SECOND, &[command]);
    }
}

#[test]
fn promoted_learner_cut_off_leaves_unaware() {
    for seed in 0..60 {
        let (mut cluster, leader, command) = begun(seed);
        cluster.run(Duration::from_micros(100 * (seed % 20)));
        let gone = (leader + 1) % 3;
        cluster.partition(&[gone]);
        cluster.run(15 * SECOND);
        cluster.heal();
        settles(&mut cluster, "all vote", 20 * SECOND, &[command]);
    }
}

#[test]
fn half_cut_off_but_alive_must_not_elect() {
    for seed in 0..size::count(20) {
        let (mut cluster, _) = formed(seed, 4, |_| config());
        cluster.partition(&[0, 1]);
        cluster.run(20 * SECOND);
        assert_eq!(cluster.leader(), None, "{}", cluster.describe());
        cluster.heal();
        cluster.until("formed", 10 * SECOND, Cluster::is_formed);
    }
}

#[test]
fn grp_29_the_store_of_another_peer_is_left_alone() {
    let (mut cluster, commands) = formed(3, 2, |_| durable());
    cluster.crash_all([0, 1]);
    let store = cluster.hosts[0].disk.copy();
    let mut other = Cluster::new(4, 2, |_| durable());
    other.crash(1);
    other.hosts[1].disk.roll_back(store.clone());
    other.start(1);
    other.until("it reports that", SECOND, |cluster| {
        let fault = StoreFault::Foreign(peer(0));
        cluster.hosts[1].status().blocked == Some(Blocked::StoreFailed(fault))
    });
    let entries = |copy: Option<Contents>| copy.map(|it| (it.storage_id(), it.stored().runs.len()));
    assert_eq!(entries(other.hosts[1].disk.copy()), entries(store), "nothing was written");
    // With the original key, all data is available.
    cluster.start_all([0, 1]);
    cluster.until("they serve again", 10 * SECOND, Cluster::is_settled);
    cluster.run(SECOND);
    holds_all(&cluster, &commands);
}

#[test]
fn grp_24_members_that_leave_together_do_not_wait_for_each_other() {
    for durable in [false, true] {
        for (seed, hosts) in
            (0..size::count(20)).flat_map(|seed| [2, 3, 5].map(|hosts| (seed, hosts)))
        {
            let (mut cluster, _) = formed(seed, hosts, |_| GroupConfig { durable, ..config() });
            (0..hosts).for_each(|at| cluster.input(at, Input::Leave));
            let all = |cluster: &Cluster| cluster.hosts.iter().all(|host| host.closed);
            let took = cluster.until("all have left", SECOND, all);
            assert!(took < Duration::from_millis(100), "{hosts}, durable {durable}: {took:?}");
        }
    }
}

/// GRP-24: the last in-memory voter holds the only copy of the data. When it leaves, it hands the
/// data to a member that rejoined, even one that does not vote or has no data yet.
#[test]
fn grp_24_the_last_voter_in_memory_hands_over_to_a_returned_member() {
    let mut early = 0;
    for seed in 0..100 {
        let (mut cluster, commands) = formed(seed, 2, |_| config());
        let (last, heir) = ((seed % 2) as usize, 1 - (seed % 2) as usize);
        cluster.leave(heir, SECOND);
        let alone = |c: &Cluster| c.hosts[last].status().voters.len() == 1;
        cluster.until("one votes", SECOND, |c| alone(c) && c.hosts[last].leads());
        cluster.again(heir);
        let follows = |c: &Cluster| c.hosts[heir].status.as_ref()?.leader;
        cluster.until("it is led", SECOND, |c| follows(c) == Some(peer(last)));
        cluster.run(Duration::from_micros(seed * 10));
        early += usize::from(alone(&cluster));
        cluster.leave(last, 2 * SECOND);
        cluster.until("the heir leads", 5 * SECOND, |c| c.hosts[heir].leads());
        cluster.until("it has all", SECOND, |c| c.hosts[heir].machine.commands().len() == 2);
        holds_all(&cluster, &commands);
    }
    assert!(early > 10, "only {early} left before the other voted");
}

#[test]
fn grp_61_leaving_voters_that_lose_their_leader_hand_over_to_a_learner() {
    for seed in 0..size::count(10) {
        let mut cluster = Cluster::elected(seed, 4, |_| GroupConfig { max_voters: 3, ..config() });
        let command = cluster.commit(0);
        cluster.run(SECOND);
        let leader = cluster.leader().expect("a leader");
        let heir = (0..4).find(|at| !cluster.is_voter(*at)).expect("a learner");
        for at in (0..4).filter(|at| ![leader, heir].contains(at)) {
            cluster.input(at, Input::Leave);
        }
        cluster.crash(leader);
        cluster
            .until(&format!("seed {seed}: the heir leads"), 5 * SECOND, |c| c.hosts[heir].leads());
        assert!(cluster.hosts[heir].machine.commands().contains(&command));
    }
}

/// The target of a leadership transfer may crash before it receives the request.
#[test]
fn grp_24_a_leader_that_leaves_asks_another_if_the_first_goes_too() {
    for seed in 0..size::count(30) {
        let (mut cluster, leader) = led(seed, 3, |_| durable());
        let (first, second) = ((leader + 1) % 3, (leader + 2) % 3);
        let (gone, stays) = if seed % 2 == 0 { (first, second) } else { (second, first) };
        cluster.input(leader, Input::Leave);
        cluster.crash(gone);
        let took = cluster.until("the other leads", 5 * SECOND, |c| c.hosts[stays].leads());
        assert!(took < Duration::from_millis(100), "seed {seed}: {took:?}");
    }
}
