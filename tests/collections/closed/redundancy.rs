//! Redundancy checks, removals of voters and backups account for closed collections.

use std::time::Duration;

use mosaik::proto::raft::Role;
use mosaik_sim::{DiskFault, Fault, HostId, disk::Habits};

use super::hosts::{Command, Numbers, SETTLE, Site};
use crate::common::simulated_nodes::Nodes;

#[test]
fn grp_120_a_dead_host_is_not_replaced_until_a_closed_map_has_moved() {
    let mut site = Site::new(1);
    let mut december = site.filled("december");
    let november = site.filled("november");
    site.close(november);
    site.expect(0, Command::WaitRedundant, 0, &["\"november\" is Closed"]);

    let lost = site.id(2);
    site.cluster.crash(HostId(2));
    let survivor = site.node(0);
    let risks = site.cluster.wait(survivor.data_at_risk());
    assert!(risks.len() == 1 && risks[0].reason.contains(&lost), "{risks:?}");
    site.expect(0, Command::RemoveMember(lost.clone()), 1, &["removed", "november#", "not open"]);
    site.expect(0, Command::RemoveMember(lost.clone()), 1, &["november#"]);
    site.add();
    december.extend(site.open("december", &[3]));
    let fellow = site.id(0);
    site.expect(3, Command::WaitRedundant, 0, &["stores closed groups", &fellow]);
    site.expect(0, Command::WaitRedundant, 1, &["november#", &lost]);

    let mut november = site.open("november", &[0, 1]);
    site.expect(0, Command::RemoveMember(lost), 0, &["november#", "removed"]);
    november.extend(site.open("november", &[3]));
    site.expect(3, Command::WaitRedundant, 0, &["\"november\" is Redundant"]);
    site.assert_filled(&november[2]);
    site.close(november);
    let output = site.expect(0, Command::WaitRedundant, 0, &["\"november\" is Closed"]);
    assert!(!output.text.contains("warning"), "{output:?}");
}

/// The log names all three hosts from the start of the change, but the first two still need a quorum.
#[test]
fn grp_120_a_map_that_is_closed_while_a_voter_is_added_is_not_redundant() {
    const WHY: &str = "the end of the last change of its voters";
    let mut site = Site::new(4);
    let _december = site.filled("december");
    let mut november = site.open("november", &[0, 1]);
    site.cluster.wait(november[0].when().online());
    site.cluster.wait(november[0].insert(1, 100)).expect("committed");
    site.cluster.pass(SETTLE);
    // Slow disks make the change last until the test has seen it.
    let delay = (Duration::from_millis(200), Duration::from_millis(200));
    for host in [HostId(0), HostId(1)] {
        let habits = Habits { delay, ..Habits::default() };
        site.cluster.world().inject(Fault::Disk(host, DiskFault::Habits(habits)));
    }
    november.extend(site.open("november", &[2]));
    let lists_all = |map: &Numbers| map.admin().status().voters.len() == 3;
    site.cluster.wait_until(|| november.iter().all(lists_all));
    let leads = |map: &Numbers| map.admin().status().role == Role::Leader;
    let leader = november.iter().position(leads).expect("a leader");
    site.close(november);
    for host in [HostId(0), HostId(1)] {
        site.cluster.world().inject(Fault::Disk(host, DiskFault::Habits(Habits::default())));
    }
    site.expect(leader, Command::WaitRedundant, 1, &["november#", WHY]);

    site.restart(leader);
    let _december = site.open("december", &[leader]);
    site.expect(leader, Command::WaitRedundant, 1, &["november#", WHY]);

    let november = site.open("november", &[0, 1, 2]);
    site.expect(leader, Command::WaitRedundant, 0, &["\"november\" is Redundant"]);
    site.assert_filled(&november[leader]);
    site.close(november);
    site.expect(leader, Command::WaitRedundant, 0, &["\"november\" is Closed"]);
}

#[test]
fn a_backup_names_the_voters_that_store_what_it_lacks() {
    let mut site = Site::new(2);
    let mut december = site.filled("december");
    let november = site.filled("november");
    site.close(november);
    site.restart(1);
    site.add();
    december.extend(site.open("december", &[1, 3]));
    site.assert_filled(&december[4]);
    let fellow = site.id(1);
    site.expect(3, Command::Backup, 0, &["stores closed groups", &fellow]);
    let new = site.node(3);
    let saved = site.cluster.wait(new.backup("/backup/new.backup")).expect("saved");
    assert_eq!(saved.elsewhere.len(), 3);
    let output = site.expect(0, Command::Backup, 1, &["november#", "it is not open"]);
    assert!(!output.text.contains("stores closed groups"), "{output:?}");

    let november = site.open("november", &[0, 1, 2, 3]);
    site.assert_filled(&november[3]);
    let output = site.expect(3, Command::Backup, 0, &["november#"]);
    assert!(!output.text.contains("warning"), "{output:?}");
}

#[test]
fn a_closed_map_is_not_redundant_after_a_restore_or_recovery() {
    for command in [Command::RestoreInPlace, Command::Recover] {
        let mut site = Site::new(3);
        let _before = site.filled("december");
        let november = site.filled("november");
        site.close(november);
        site.expect(0, Command::BackupStale, 0, &[]);
        site.cluster.crash(HostId(1));
        site.cluster.crash(HostId(2));
        site.cluster.stop(HostId(0));
        site.expect(0, command, 0, &[]);
        site.cluster.start(HostId(0));
        site.add();
        site.add();
        let _december = site.open("december", &[0, 3, 4]);
        site.expect(0, Command::WaitRedundant, 1, &["november#", "on 1 of the 3 voters"]);

        let november = site.open("november", &[0, 3, 4]);
        site.expect(0, Command::WaitRedundant, 0, &["\"november\" is Redundant"]);
        site.assert_filled(&november[2]);
    }
}

#[test]
fn a_closed_map_that_has_lost_its_quorum_is_recovered_once_it_is_open() {
    let mut site = Site::new(4);
    let november = site.filled("november");
    site.close(november);
    site.cluster.crash(HostId(1));
    site.cluster.crash(HostId(2));
    site.add();
    site.add();
    site.expect(0, Command::WaitRedundant, 1, &["november#", "mosaik recover"]);
    let november = site.open("november", &[0, 3, 4]);
    site.expect(0, Command::Recover, 0, &["recovered"]);
    site.expect(0, Command::WaitRedundant, 0, &["\"november\" is Redundant"]);
    site.assert_filled(&november[2]);
}

#[test]
fn a_map_that_one_voter_has_forgotten_is_not_redundant() {
    let mut site = Site::new(5);
    let _current = site.filled("december");
    let november = site.filled("november");
    site.close(november);
    site.expect(1, Command::Forget("november"), 0, &[]);
    let forgetful = site.id(1);
    site.expect(0, Command::WaitRedundant, 1, &["november#", &forgetful]);
    site.expect(0, Command::Forget("november"), 0, &[]);
    site.expect(0, Command::WaitRedundant, 0, &[]);
}

#[test]
fn a_host_without_open_groups_passes_unless_it_is_about_to_open_some() {
    let mut site = Site::new(6);
    site.expect(0, Command::WaitRedundant, 2, &["found no groups"]);
    let november = site.filled("november");
    site.restart(1);
    site.expect(1, Command::WaitRedundant, 1, &["november#", "has not opened it yet"]);
    let reopened = site.open("november", &[1]);
    site.assert_filled(&reopened[0]);
    site.cluster.wait(november[0].delete()).expect("deleted");
    site.cluster.pass(SETTLE);
    site.expect(0, Command::WaitRedundant, 0, &[]);
    site.restart(0);
    site.expect(0, Command::WaitRedundant, 0, &[]);
}

#[test]
fn removing_a_voter_does_not_wait_for_an_empty_group_that_it_led() {
    let mut site = Site::new(7);
    let _current = site.filled("december");
    let unused = site.open("unused", &[0, 1, 2]);
    site.expect(0, Command::WaitRedundant, 0, &["unused"]);
    let leader = unused[0].admin().status().leader.expect("online").to_string();
    let survivor = (0..3).find(|host| site.id(*host) != leader).expect("a follower");
    for host in (0..3).filter(|host| *host != survivor) {
        site.cluster.crash(HostId(host));
    }
    let output = site.expect(survivor, Command::RemoveMember(leader), 2, &["no quorum"]);
    assert!(output.elapsed < Duration::from_secs(10), "{output:?}");
}

#[test]
fn store_73_a_tombstone_says_nothing_of_a_later_generation() {
    let mut site = Site::new(8);
    let first = site.filled("november");
    site.expect(0, Command::Backup, 0, &[]);
    site.cluster.wait(first[0].delete()).expect("deleted");
    site.close(first);
    let second = site.filled("november");
    site.close(second);
    site.expect(1, Command::Backup, 1, &["november#", "it is not open"]);
    for host in [0, 1] {
        site.cluster.stop(HostId(host));
        site.expect(host, Command::Forget("november"), 0, &[]);
        site.expect(host, Command::RestoreGroup("november"), 2, &["has no record"]);
    }
}
