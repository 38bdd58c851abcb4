//! Only leases and declared caches are given up without an operator (GRP-14, GRP-16).

use std::time::Duration;

use mosaik::{
    SecretKey,
    collections::{CollectionConfig, Lock, Map, Queue},
    driver::Network,
    groups::{Blocked, GroupKey},
};
use mosaik_proto::collections::queue::Command;
use mosaik_sim::{Cluster, HostId, Role};

use crate::common::{
    discover_all,
    simulated_nodes::{Nodes as _, modelled},
};

const MINUTE: Duration = Duration::from_secs(60);

type Accounts = Map<u32, u32>;

fn map(network: &Network) -> Accounts {
    Map::new(network, "accounts")
}

fn cache(network: &Network) -> Accounts {
    Map::new_with_config(network, "accounts", CollectionConfig::default().lossy_cache())
}

/// Starts three diskless nodes that keep their keys, which proves the death of their earlier runs.
fn trio() -> (Cluster, [HostId; 3], [Network; 3]) {
    let mut cluster = modelled(1);
    let hosts = [1, 2, 3].map(|number: u8| {
        cluster.add_node(Role::Client, move |it| it.with_secret_key(SecretKey::from([number; 32])))
    });
    let networks = hosts.map(|host| cluster.start(host));
    (cluster, hosts, networks)
}

fn restart_first_two(cluster: &mut Cluster, hosts: [HostId; 3]) -> [Network; 2] {
    let majority = [hosts[0], hosts[1]];
    for host in majority {
        cluster.crash(host);
    }
    majority.map(|host| cluster.start(host))
}

/// Returns the maps of the two restarted voters, and then that of the survivor.
fn lose_majority(open: fn(&Network) -> Accounts) -> (Cluster, [Accounts; 3]) {
    let (mut cluster, hosts, networks) = trio();
    let [first, _second, survivor] = networks.each_ref().map(open);
    cluster.wait(first.insert(1, 100)).expect("committed");
    cluster.wait(first.admin().redundant());
    let [first, second] = restart_first_two(&mut cluster, hosts).each_ref().map(open);
    cluster.pass(3 * MINUTE);
    (cluster, [first, second, survivor])
}

#[test]
fn grp_16_a_survivor_names_the_command_that_continues_from_its_log() {
    let (mut cluster, [restarted, _other, survivor]) = lose_majority(map);
    assert!(cluster.wait(restarted.sync()).is_err());
    let blocked = survivor.admin().status().blocked.clone().expect("offline");
    let error = cluster.wait(survivor.insert(2, 2)).expect_err("no quorum");
    for text in [blocked.to_string(), error.to_string()] {
        assert!(text.contains("`mosaik recover`"), "{text}");
    }
    let Blocked::NeedsRecovery { lost } = blocked else { panic!("{blocked}") };
    cluster.wait(survivor.admin().recover(lost)).expect("recovered");
    cluster.wait(restarted.insert(2, 2)).expect("committed");
    assert_eq!(restarted.get(&1), Some(100));
}

#[test]
fn grp_16_a_cache_continues_by_itself() {
    let (mut cluster, [restarted, _other, _survivor]) = lose_majority(cache);
    cluster.wait(restarted.insert(2, 2)).expect("committed");
    assert_eq!(restarted.get(&1), Some(100));
}

#[test]
fn grp_16_a_lock_continues_by_itself_with_a_higher_token() {
    let (mut cluster, hosts, networks) = trio();
    let locks = networks.each_ref().map(|it| Lock::new(it, "billing"));
    let guard = cluster.wait(locks[0].lock()).expect("locked");
    cluster.wait(locks[0].admin().redundant());
    let restarted = restart_first_two(&mut cluster, hosts).map(|it| Lock::new(&it, "billing"));
    cluster.pass(2 * MINUTE);
    assert!(cluster.wait(restarted[0].lock()).expect("locked").token() > guard.token());
}

#[test]
fn grp_16_a_group_that_only_elects_a_leader_continues_by_itself() {
    let (mut cluster, hosts, networks) = trio();
    let join =
        |network: &Network| network.groups().with_key(GroupKey::from_secret("election")).join();
    let groups = networks.each_ref().map(join);
    cluster.wait(groups[0].execute(())).expect("committed");
    cluster.wait(groups[0].when().redundant());
    let restarted = restart_first_two(&mut cluster, hosts).each_ref().map(join);
    cluster.pass(2 * MINUTE);
    cluster.wait(restarted[0].execute(())).expect("committed");
}

/// Lets two lone nodes write, the older one first, and then meet.
fn meet_after_writing(open: fn(&Network) -> Accounts) -> (Cluster, [Accounts; 2]) {
    let mut cluster = modelled(1);
    let networks: [Network; 2] = cluster.isolated();
    let maps = [0, 1].map(|key| {
        let map = open(&networks[key as usize]);
        cluster.wait(map.insert(key, key)).expect("committed");
        map
    });
    cluster.wait(discover_all(&networks));
    cluster.pass(3 * MINUTE);
    (cluster, maps)
}

#[test]
fn grp_12_the_loser_keeps_its_write_and_is_read_only() {
    let (mut cluster, [winner, loser]) = meet_after_writing(map);
    assert!(matches!(loser.admin().status().blocked, Some(Blocked::Stopped(_))));
    assert!(cluster.wait(loser.insert(2, 2)).is_err());
    assert_eq!([winner.get(&0), loser.get(&1)], [Some(0), Some(1)]);
}

#[test]
fn grp_13_a_cache_that_loses_rejoins() {
    let (mut cluster, [_winner, loser]) = meet_after_writing(cache);
    cluster.wait(loser.insert(2, 2)).expect("committed");
    assert_eq!(loser.keys().collect::<Vec<_>>(), [0, 2]);
}

#[test]
fn grp_14_an_idle_queue_rejoins_although_it_has_had_two_voters() {
    let mut cluster = modelled(1);
    let networks: [Network; 5] = cluster.isolated();
    let (larger, smaller) = networks.split_at(3);
    cluster.wait(discover_all(larger));
    cluster.wait(discover_all(smaller));
    let queues = networks.each_ref().map(|it| Queue::<u32>::new(it, "jobs"));
    cluster.wait(queues[0].push(7)).expect("committed");
    cluster.wait(queues[3].execute(Command::EnableSessions)).expect("committed");
    cluster.wait_until(|| queues[3].admin().status().voters.len() == 2);
    cluster.wait(discover_all(&networks));
    cluster.wait_until(|| queues.iter().all(|queue| queue.len() == 1));
}

#[test]
fn grp_12_an_older_cluster_without_content_does_not_stop_one_with_data() {
    let mut cluster = modelled(1);
    let networks: [Network; 2] = cluster.isolated();
    let older = map(&networks[0]);
    cluster.wait(older.clear()).expect("committed");
    let younger = map(&networks[1]);
    cluster.wait(younger.insert(1, 1)).expect("committed");
    cluster.wait(discover_all(&networks));
    cluster.wait_until(|| older.get(&1) == Some(1));
}
