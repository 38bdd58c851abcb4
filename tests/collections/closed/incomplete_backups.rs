//! A backup names what it lacks (STORE-94), and says if it may be stale (STORE-24).

use mosaik::{
    GroupKey,
    backup::Error,
    collections::{CollectionConfig, Map, eventual},
    groups::{Blocked, Role},
    proto::Short,
};
use mosaik_sim::HostId;

use super::hosts::{Command, Numbers, SETTLE, Site};
use crate::common::{counter::Counter, simulated_nodes::Nodes};

const STALE: &str = "warning: this backup may be stale";
const UNCONFIRMED: &str = "warning: no quorum has confirmed this copy";
const ALONE: &str = "note: no other node has confirmed";

#[test]
fn store_94_groups_that_are_open_only_on_other_nodes_are_named() {
    let mut site = Site::new(1);
    let _stock = site.filled("stock");
    site.add();
    let config = CollectionConfig::default().non_voting();
    let learner: Numbers = Map::new_with_config(&site.node(3), "stock", config);
    site.assert_filled(&learner);
    let output = site.expect(3, Command::Backup, 0, &[]);
    assert!(!output.text.contains("warning"), "{output:?}");

    let invoices = site.open("invoices", &[0, 1]);
    site.cluster.wait(invoices[0].when().online());
    site.cluster.wait(invoices[0].insert(1, 1)).unwrap();
    let notes = eventual::Map::<u32, u32>::new(&site.node(3), "notes");
    site.cluster.wait(notes.insert(1, 1)).unwrap();
    site.cluster.pass(SETTLE);
    let invoices_id = format!("(#{})", Short(invoices[0].group_id()));
    let notes_id = format!("(#{})", Short(notes.group_id()));
    let [first, last] = [0, 3].map(|host| site.id(host));

    site.expect(2, Command::WaitRedundant, 0, &[&first, &invoices_id]);
    for command in [Command::Backup, Command::BackupStale] {
        site.expect(2, command.clone(), 0, &[&first, &invoices_id, &last, &notes_id]);
        site.expect(3, command, 0, &[&first, &invoices_id]);
    }
    let node = site.node(2);
    let saved = site.cluster.wait(node.backup("/backup/file")).unwrap();
    assert_eq!(saved.elsewhere.len(), 3);
}

#[test]
fn store_24_a_group_without_its_founders_is_not_confirmed() {
    let mut site = Site::new(2);
    let _stock = site.filled("stock");
    let added = site.open("added", &[0]).remove(0);
    site.cluster.wait_until(|| added.admin().status().blocked == Some(Blocked::Founders));
    site.expect(0, Command::Backup, 1, &[UNCONFIRMED]);
    let saved = site.cluster.wait(site.node(0).backup("/backup/file")).unwrap();
    assert_eq!((saved.unconfirmed, saved.forming), (vec![], vec![*added.group_id()]));
}

#[test]
fn store_24_an_empty_group_whose_data_is_elsewhere_is_not_new() {
    let mut site = Site::new(3);
    site.add();
    let mend = site.cluster.isolate(HostId(3));
    let empty = site.open("stock", &[3]).remove(0);
    let stock = site.filled("stock");
    site.close(stock);
    site.cluster.wait_until(|| empty.admin().status().blocked == Some(Blocked::Founders));
    site.cluster.world().inject(mend);
    site.cluster.pass(10 * SETTLE);
    let saved = site.cluster.wait(site.node(3).backup("/backup/file")).unwrap();
    assert_eq!((saved.unconfirmed, saved.forming), (vec![*empty.group_id()], vec![]));
}

#[test]
fn store_24_no_member_of_the_winner_of_a_split_brain_is_confirmed() {
    let mut site = Site::new(7);
    let _stock = site.filled("stock");
    site.expect(2, Command::Backup, 0, &[]);
    site.cluster.crash(HostId(2));
    site.cluster.world().volume(HostId(2)).wipe();
    site.expect(2, Command::RestoreInPlace, 0, &[]);
    site.cluster.start(HostId(2));
    let loser = site.open("stock", &[2]).remove(0);
    site.cluster.wait_until(|| matches!(loser.admin().status().blocked, Some(Blocked::Stopped(_))));
    site.cluster.pass(SETTLE);
    for host in [0, 1] {
        site.expect(host, Command::Backup, 1, &[UNCONFIRMED]);
        let saved = site.cluster.wait(site.node(host).backup("/backup/file")).unwrap();
        assert_eq!(saved.unconfirmed, [*loser.group_id()]);
    }
}

#[test]
fn store_24_a_sole_voter_does_not_vouch_for_other_groups() {
    let mut site = Site::new(8);
    let host = site.cluster.add_node(mosaik_sim::Role::Server, |builder| builder.with_founders(1));
    site.cluster.start(host);
    let maps = ["own", "late"].map(|name| site.open(name, &[3]).remove(0));
    for map in &maps {
        site.cluster.wait(map.when().online());
        site.cluster.wait(map.insert(1, 100)).unwrap();
    }
    site.cluster.isolate(host);
    site.expect(3, Command::Backup, 0, &[ALONE]);
    site.restart(3);
    let own = site.open("own", &[3]).remove(0);
    site.assert_filled(&own);
    site.expect(3, Command::Backup, 1, &["late#", "has just started"]);
}

#[test]
fn store_24_eventual_collections_and_empty_groups_cause_no_warning() {
    let mut site = Site::new(9);
    let notes = eventual::Map::<u32, u32>::new(&site.node(0), "notes");
    site.cluster.wait(notes.insert(1, 1)).unwrap();
    site.cluster.pass(mosaik::proto::limits::OPEN_GRACE);
    for hosts in [&[][..], &[0, 1, 2]] {
        let unused = site.open("unused", hosts);
        site.cluster.wait_until(|| unused.iter().all(Map::is_online));
        let output = site.expect(0, Command::Backup, 0, &[ALONE]);
        assert!(!output.text.contains("warning"), "{output:?}");
    }
}

#[test]
fn store_24_a_timeout_names_the_group_that_has_no_quorum() {
    let mut site = Site::new(10);
    let _stock = site.filled("stock");
    let config = CollectionConfig::default().non_voting();
    let _orphan: Numbers = Map::new_with_config(&site.node(0), "orphan", config);
    site.expect(0, Command::Backup, 1, &["orphan#", "Saved"]);
}

#[test]
fn store_24_a_failed_store_fails_the_backup_at_once() {
    let mut site = Site::new(11);
    let elsewhere = site.open("stock", &[1]).remove(0);
    // A file takes the place of the store's directory.
    let path = format!("/data/{}", elsewhere.group_id());
    site.cluster.world().volume(HostId(0)).write(path, "").unwrap();
    let map = site.open("stock", &[0]).remove(0);
    site.cluster
        .wait_until(|| matches!(map.admin().status().blocked, Some(Blocked::StoreFailed(_))));
    let output = site.expect(0, Command::Backup, 2, &["failed disk"]);
    assert!(output.elapsed < SETTLE, "{output:?}");
}

#[test]
fn store_24_a_copy_that_has_lost_its_last_write_is_not_confirmed() {
    let mut site = Site::new(4);
    let _stock = site.filled("stock");
    let prices = site.filled("prices");
    let volume = site.cluster.world().volume(HostId(0));
    let id = prices[0].group_id().to_string();
    let mut files = volume.files();
    files.retain(|path| path.to_string_lossy().contains(&id));
    let earlier: Vec<_> = files.iter().map(|path| volume.read(path).unwrap()).collect();
    site.cluster.wait(prices[0].insert(2, 2)).unwrap();
    site.cluster.pass(SETTLE);
    for (path, bytes) in files.iter().zip(earlier) {
        volume.write(path, bytes).unwrap();
    }
    assert_only_unconfirmed(&mut site, &prices[0]);
}

#[test]
fn store_24_a_member_that_asks_no_quorum_fails_unless_stale_backups_are_allowed() {
    let mut site = Site::new(5);
    let _stock = site.filled("stock");
    let check = |site: &mut Site, host| {
        site.expect(host, Command::Backup, 1, &[STALE, "--allow-stale", "Saved"]);
        site.expect(host, Command::BackupStale, 0, &[STALE]);
    };
    site.expect(0, Command::Retire, 0, &[]);
    check(&mut site, 0);
    site.cluster.stop(HostId(0));
    check(&mut site, 0);
    site.restart(1);
    site.cluster.pass(SETTLE);
    check(&mut site, 1);
}

#[test]
fn store_24_allowing_a_stale_backup_still_asks_the_quorum() {
    let mut site = Site::new(12);
    let _stock = site.filled("stock");
    let closed = site.filled("closed");
    site.close(closed);
    let output = site.expect(0, Command::BackupStale, 0, &["it is not open"]);
    let stock = output.text.lines().find(|line| line.starts_with("stock#")).expect("saved");
    assert!(!stock.contains("later writes") && !output.text.contains(STALE), "{output:?}");
}

#[test]
fn store_24_a_backup_without_a_quorum_is_written_and_can_be_restored() {
    let mut site = Site::new(13);
    let _stock = site.filled("stock");
    site.cluster.crash(HostId(1));
    site.cluster.crash(HostId(2));
    site.expect(0, Command::Backup, 1, &[UNCONFIRMED]);
    site.cluster.stop(HostId(0));
    site.expect(0, Command::RestoreInPlace, 0, &["Restored"]);
}

#[test]
fn store_24_a_stale_backup_leaves_the_earlier_one_in_place() {
    let mut site = Site::new(16);
    let stock = site.filled("stock");
    let node = site.node(0);
    site.expect(0, Command::Backup, 0, &[]);
    site.cluster.wait(node.backup("/backup/file")).expect("a backup");
    let files = ["/backup/app.backup", "/backup/file"];
    let read = |site: &mut Site, file: &str| site.cluster.world().volume(HostId(0)).read(file);
    let earlier = files.map(|file| read(&mut site, file).expect("a backup"));

    site.cluster.wait(stock[0].insert(2, 2)).unwrap();
    site.cluster.crash(HostId(1));
    site.cluster.crash(HostId(2));
    site.expect(0, Command::Backup, 1, &["app.backup.stale"]);
    let error = site.cluster.wait(node.backup("/backup/file")).unwrap_err();
    assert!(matches!(&error, Error::Stale { file } if *file == *"/backup/file.stale"), "{error}");
    for (file, earlier) in files.into_iter().zip(earlier) {
        assert_eq!(read(&mut site, file).expect("kept"), earlier);
        assert_ne!(read(&mut site, &format!("{file}.stale")).expect("saved"), earlier);
    }
}

#[test]
fn store_24_a_group_outside_the_directory_fails_the_backup_once_it_has_writes() {
    let mut site = Site::new(14);
    let _stock = site.filled("stock");
    let node = site.node(0);
    let builder =
        node.groups().with_key(GroupKey::from_secret("outside")).with_data_dir("/elsewhere");
    let group = builder.with_founders(1).with_state_machine(Counter::default()).join();
    site.cluster.wait(group.when().online());
    site.expect(0, Command::Backup, 0, &["not saved"]);
    site.cluster.wait(group.execute(1)).unwrap();
    site.expect(0, Command::Backup, 1, &["not saved"]);
}

#[test]
fn store_94_a_collection_that_only_a_diskless_node_has_is_named() {
    let mut site = Site::new(15);
    let _stock = site.filled("stock");
    let host = site.cluster.add_node(mosaik_sim::Role::Client, |builder| builder.with_founders(1));
    let client = site.cluster.start(host);
    let keys: Numbers = Map::new(&client, "keys");
    site.cluster.wait(keys.insert(1, 1)).unwrap();
    site.cluster.pass(SETTLE);
    site.expect(0, Command::Backup, 0, &[&format!("(#{})", Short(keys.group_id()))]);
    let saved = site.cluster.wait(site.node(0).backup("/backup/file")).unwrap();
    assert_eq!(saved.elsewhere, [client.local().id()]);
}

#[test]
fn store_24_a_backup_waits_until_an_unused_group_has_replaced_its_voter() {
    let mut site = Site::new(6);
    let _stock = site.filled("stock");
    let unused = site.open("unused", &[0, 1, 2]);
    site.cluster.wait_until(|| unused.iter().all(Map::is_online));
    let voter = unused.iter().position(|map| map.admin().status().role == Role::Leader).unwrap();
    site.cluster.crash(HostId(voter));
    site.expect((voter + 1) % 3, Command::Backup, 0, &["stock#", "unused#"]);
}

/// Checks that the command and the library report this group of the first host, and no other.
fn assert_only_unconfirmed(site: &mut Site, map: &Numbers) {
    let warning = format!("#{:.6}: warning: no quorum has confirmed", map.group_id().to_string());
    let output = site.expect(0, Command::Backup, 1, &[&warning]);
    assert_eq!(output.text.matches("warning").count(), 1, "{output:?}");
    let node = site.node(0);
    let saved = site.cluster.wait(node.backup("/backup/file")).expect("a backup");
    assert_eq!(saved.unconfirmed, [*map.group_id()]);
}
