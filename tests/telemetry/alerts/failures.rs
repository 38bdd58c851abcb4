//! Failures and healthy operations, each with all the alerts that it raises.

use std::{
    convert::identity,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
};

use mosaik::{
    GroupKey, Network, NetworkId,
    groups::{ApplyContext, StateMachine},
    proto::limits,
};
use mosaik_fixtures::hooked_store::{Call, HookedStore};
use mosaik_sim::{HostId, level2::NetworkBuilder};
use mosaik_testkit::{
    alerts::{Replay, Scrape, scrapes_in},
    alone::in_own_process,
    eventually, soon,
};

use super::{recorder::NodeRecorder, site::Site};
use crate::{
    collections::closed::listed_groups,
    common::{
        counter::{Counter, machine, member},
        discover_all,
    },
};

const MIB: u64 = 1024 * 1024;

// --- healthy operations ----------------------------------------------------------------------

/// Restarts each server, which takes a minute to return.
fn roll_out(site: &mut Site, servers: usize) {
    for host in 0..servers {
        site.stop(host);
        site.pass_with(1, |site| site.write((host + 1) % servers, 1));
        site.start(host);
        site.pass_with(1, |site| site.write(host, 1));
    }
    site.expect_lasting(&[]);
}

#[test]
fn a_rollout_raises_nothing() {
    Site::run(3, identity, |site| roll_out(site, 3));
}

#[test]
fn a_rollout_that_moves_votes_raises_nothing() {
    Site::run(5, identity, |site| roll_out(site, 5));
}

#[test]
fn replacing_a_dead_member_raises_nothing() {
    Site::run(3, identity, |site| {
        site.lose(2);
        site.pass(2);
        let successor = site.add();
        site.start(successor);
        site.expect_lasting(&[]);
    });
}

#[test]
fn the_warning_of_a_scale_down_ends() {
    Site::run(5, identity, |site| {
        site.stop(4);
        site.stop(3);
        site.expect_lasting(&["FewerVoters"]);
        site.replay.hold(45);
        site.replay.expect(&[]);
    });
}

// --- lost members ----------------------------------------------------------------------------

#[test]
fn the_loss_of_two_of_five_members_warns_until_they_return() {
    for configure in [identity, NetworkBuilder::without_autopilot] {
        Site::run(5, configure, |site| {
            site.lose(0);
            site.lose(4);
            site.expect_lasting(&["VotersLost"]);
            site.assert_shows(1, "shrunk from 5 to 3 voters");
            site.stop(1);
            site.start(1);
            site.pass(1);
            site.replay.hold(60);
            site.replay.expect(&["VotersLost"]);
            site.start(0);
            site.start(4);
            site.expect_lasting(&[]);
        });
    }
}

#[test]
fn a_dead_voter_of_three_warns_while_it_is_away() {
    Site::run(3, identity, |site| {
        site.crash(2);
        site.expect_lasting(&["VoterUnusable", "NodeDown"]);
        assert_eq!(listed_groups(&mut site.cluster, HostId(0))[0].missing().len(), 1);
        site.replay.hold(60);
        site.replay.expect(&["VoterUnusable", "NodeDown"]);
        site.start(2);
        site.expect_lasting(&[]);
    });
}

#[test]
fn two_voters_warn_for_as_long_as_they_are_two() {
    Site::run(3, identity, |site| {
        site.cluster.wait(site.map(2).admin().retire()).expect("retired");
        site.stop(2);
        site.expect_lasting(&["TwoVoters", "FewerVoters"]);
        site.replay.hold(45);
        site.replay.expect(&["TwoVoters"]);
    });
}

#[test]
fn a_member_that_is_cut_off_warns() {
    Site::run(3, identity, |site| {
        let heal = site.cluster.isolate(HostId(2));
        let alerts = ["MemberOffline", "MemberHasNoLeader", "NodeIsolated", "VoterUnusable"];
        site.expect_lasting(&alerts);
        site.assert_shows(2, "no quorum");
        site.cluster.world().inject(heal);
        site.expect_lasting(&[]);
        assert!(site.blocked(2).is_empty());
    });
}

#[test]
fn a_lost_quorum_is_critical() {
    Site::run(3, identity, |site| {
        site.lose(1);
        site.lose(2);
        site.expect_lasting(&["GroupUnavailable", "MemberHasNoLeader", "NodeIsolated"]);
        site.assert_shows(0, "no quorum");
        assert_eq!(site.blocked(0), ["no_quorum"]);
    });
}

#[test]
fn the_loss_of_all_members_is_critical_even_in_a_crash_loop() {
    Site::run(3, identity, |site| {
        (0..3).for_each(|host| site.lose(host));
        site.expect_lasting(&["AllMembersDown"]);
        site.pass_with(3, |site| match site.cluster.world().is_running(HostId(0)) {
            true => site.crash(0),
            false => site.start(0),
        });
        site.replay.expect(&["GroupUnavailable"]);
    });
}

// --- split brain -----------------------------------------------------------------------------

#[test]
fn a_split_brain_is_critical_before_and_after_the_sides_meet() {
    Site::run(3, identity, |site| {
        let other = site.add();
        let heal = site.cluster.isolate(HostId(other));
        site.start(other);
        site.write(other, 1);
        site.expect_lasting(&["SeveralLeaders"]);
        site.cluster.world().inject(heal);
        let sides = [0, other].map(|host| site.cluster.network(HostId(host)).expect("it runs"));
        site.cluster.wait(discover_all(&sides));
        site.expect_lasting(&["SplitBrain", "MemberOffline"]);
        site.assert_shows(other, "split brain");
        assert_eq!(site.blocked(other), ["read_only"]);
    });
}

// --- room for data ---------------------------------------------------------------------------

/// Adds entries until one is refused, and returns its key.
fn fill(site: &mut Site) -> u32 {
    (1..2_000).find(|key| is_refused(site, *key)).expect("the room ends")
}

fn is_refused(site: &mut Site, key: u32) -> bool {
    site.cluster.wait(site.map(0).insert(key, vec![7; 100_000])).is_err()
}

fn limit_volumes(site: &mut Site, hosts: &[usize]) {
    for host in hosts {
        site.cluster.world().volume(HostId(*host)).set_capacity(Some(4 * MIB));
    }
}

#[test]
fn full_volumes_are_critical_with_or_without_writers() {
    Site::run(3, identity, |site| {
        limit_volumes(site, &[0, 1, 2]);
        let key = fill(site);
        let full = ["DiskFull", "QuorumUnusable", "LittleDiskSpace", "VoterUnusable"];
        site.expect_lasting(&full);
        site.assert_shows(1, "disk is nearly full");
        site.pass_with(7, |site| assert!(is_refused(site, key)));
        site.replay.expect(&[&full[..], &["WritesRefused"]].concat());
        site.cluster.wait(site.map(0).clear()).expect("removals are admitted");
        site.expect_lasting(&[]);
    });
}

#[test]
fn full_memory_is_critical_with_or_without_writers() {
    let limited = |builder: NetworkBuilder| builder.with_memory_limit(64 * MIB);
    Site::run(3, limited, |site| {
        let key = fill(site);
        site.expect_lasting(&["MemoryFull", "LittleMemory"]);
        site.assert_shows(1, "memory limit");
        site.pass_with(7, |site| assert!(is_refused(site, key)));
        site.replay.expect(&["MemoryFull", "LittleMemory", "WritesRefused"]);
        site.cluster.wait(site.map(0).clear()).expect("removals are admitted");
        site.expect_lasting(&[]);
    });
}

// --- slow members: real nodes, because simulated syncs and state machines take no time --------

/// The number of the node that is being started.
static STARTING: AtomicUsize = AtomicUsize::new(0);

fn install_recorder() -> NodeRecorder {
    let recorder = NodeRecorder::new(|| STARTING.load(SeqCst));
    assert!(metrics::set_global_recorder(recorder.clone()).is_ok());
    recorder
}

fn value(scrape: &Scrape, metric: &str) -> Option<f64> {
    scrape.iter().find(|((name, _), _)| name == metric).map(|(_, value)| *value)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_disk_warns() {
    if !in_own_process(module_path!(), "a_slow_disk_warns") {
        return;
    }
    let recorder = install_recorder();
    let is_slow = Arc::new(AtomicBool::new(false));
    let delays = Arc::clone(&is_slow);
    let store = HookedStore::new(move |call| {
        if call == Call::Sync && delays.load(SeqCst) {
            std::thread::sleep(limits::STORE_SLOW_SYNC);
        }
        Ok(())
    });
    let node = Network::new(NetworkId::random()).await.expect("starts");
    let group =
        member(&node, GroupKey::random(), Counter::default()).with_log_storage(store).join();
    eventually(|| value(&recorder.scrape(0), "mosaik_groups_online") == Some(1.0)).await;
    let mut replay = Replay::default();
    replay.push(recorder.scrape(0));
    is_slow.store(true, SeqCst);
    for _ in 0..scrapes_in(8) {
        soon(group.execute(1)).await.expect("committed");
        replay.push(recorder.scrape(0));
    }
    replay.expect(&["SlowDisk"]);
    replay.check();
}

/// A state machine that waits for a lock before each command.
#[derive(Default)]
struct Gated(Arc<Mutex<()>>);

impl StateMachine for Gated {
    type Command = u8;
    type QueryResult = ();
    machine!(LogReplaySync, "gated");

    fn apply(&mut self, _: u8, _: &dyn ApplyContext) {
        drop(self.0.lock());
    }

    fn query(&self, (): ()) {}
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stuck_state_machine_warns() {
    if !in_own_process(module_path!(), "a_stuck_state_machine_warns") {
        return;
    }
    let recorder = install_recorder();
    let id = NetworkId::random();
    let key = GroupKey::random();
    let gates = [(); 3].map(|()| Arc::<Mutex<()>>::default());
    let mut nodes = Vec::new();
    let mut groups = Vec::new();
    for (number, gate) in gates.iter().enumerate() {
        STARTING.store(number, SeqCst);
        nodes.push(Network::new(id).await.expect("starts"));
        discover_all(&nodes).await;
        groups.push(member(&nodes[number], key, Gated(Arc::clone(gate))).join());
        eventually(|| value(&recorder.scrape(number), "mosaik_groups_online") == Some(1.0)).await;
    }
    let scrape = || (0..3).flat_map(|node| recorder.scrape(node)).collect::<Scrape>();
    let of = |node, metric| value(&recorder.scrape(node), metric);
    soon(groups[0].execute(1)).await.expect("committed");
    eventually(|| (0..3).all(|node| of(node, "mosaik_groups_usable_voters") == Some(3.0))).await;
    let mut replay = Replay::default();
    replay.push(scrape());

    let stuck = groups.iter().position(|group| !group.is_leader()).expect("a follower");
    let writer = &groups[(stuck + 1) % 3];
    let (release, released) = std::sync::mpsc::channel::<()>();
    let gate = Arc::clone(&gates[stuck]);
    std::thread::spawn(move || {
        let _held = gate.lock();
        _ = released.recv();
    });
    eventually(|| gates[stuck].try_lock().is_err()).await;
    while of(stuck, "mosaik_groups_lag") <= Some(10_000.0) {
        soon(writer.execute_many([1; 1_000])).await.expect("committed");
    }
    eventually(|| of(stuck, "mosaik_groups_online") == Some(0.0)).await;
    eventually(|| (0..3).all(|node| of(node, "mosaik_groups_usable_voters") == Some(2.0))).await;
    replay.push(scrape());
    drop(release);
    replay.hold(6);
    replay.expect(&["MemberLagging", "MemberOffline", "VoterUnusable"]);
    replay.check();
}
