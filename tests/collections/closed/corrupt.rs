//! The operator's commands on a host with a corrupt store.

use std::time::Duration;

use mosaik::proto::host::fs;
use mosaik_sim::HostId;

use super::hosts::{Command, Site};
use crate::common::simulated_nodes::Nodes;

#[test]
fn grp_120_a_corrupt_closed_map_is_not_redundant() {
    let mut site = Site::new(1);
    let november = site.filled("november");
    site.cluster.wait(november[0].compact()).expect("compacted");
    site.cluster.wait(november[0].insert(2, 2)).expect("committed");
    let store = format!("/data/{}", november[0].group_id());
    site.close(november);
    site.expect(0, Command::WaitRedundant, 0, &[]);
    site.corrupt(0, "snap");
    site.corrupt(1, "wal");
    let removal = async move { fs::remove_dir_all(store) };
    site.cluster.world().run_on(HostId(2), removal).expect("ended").expect("removed");
    for host in 0..3 {
        let node = site.node(host);
        let risks = site.cluster.wait(node.data_at_risk());
        assert!(risks.len() == 1 && risks[0].reason.contains("cannot be read"), "{risks:?}");
    }
    site.expect(0, Command::WaitRedundant, 1, &["november#", "is corrupt"]);
}

#[test]
fn grp_120_an_open_map_is_at_risk_until_it_is_repaired() {
    let mut site = Site::new(2);
    let november = site.filled("november");
    site.cluster.wait(november[0].compact()).expect("compacted");
    site.corrupt(0, "snap");
    let volume = site.cluster.world().volume(HostId(0));
    volume.set_capacity(Some(0));
    let node = site.node(0);
    site.cluster.pass(Duration::from_secs(65));
    let risks = site.cluster.wait(node.data_at_risk());
    assert!(risks.len() == 1 && risks[0].reason.contains("not repaired"), "{risks:?}");
    volume.set_capacity(None);
    site.cluster.pass(Duration::from_secs(30));
    assert_eq!(site.cluster.wait(node.data_at_risk()), []);
}

#[test]
fn store_85_recovery_says_that_other_voters_may_have_a_longer_prefix() {
    let mut site = Site::new(3);
    let november = site.filled("november");
    for key in 2..5 {
        site.cluster.wait(november[0].insert(key, key)).expect("committed");
    }
    site.close(november);
    for host in 0..3 {
        site.cluster.stop(HostId(host));
        site.corrupt(host, "wal");
    }
    let advice = ["a longer intact part", "on each voter"];
    site.expect(2, Command::RecoverGroup("november"), 0, &advice);
    site.cluster.start(HostId(0));
    let _november = site.open("november", &[0]);
    site.cluster.pass(Duration::from_secs(10));
    site.expect(0, Command::RecoverGroup("november"), 0, &advice);
}

#[test]
fn a_corrupt_closed_map_is_listed_and_a_backup_names_remedies_that_work() {
    let mut site = Site::new(4);
    let november = site.filled("november");
    site.close(november);
    site.corrupt(0, "wal");
    let _december = site.filled("december");
    let listing = ["december", "november", "is corrupt"];
    site.expect(0, Command::Groups, 0, &listing);
    site.expect(0, Command::Backup, 2, &["open it", "mosaik forget"]);
    site.cluster.stop(HostId(0));
    site.expect(0, Command::Groups, 0, &listing);

    site.cluster.start(HostId(0));
    let _reopened = site.open("december", &[0]);
    let november = site.open("november", &[0, 1, 2]);
    site.expect(0, Command::WaitRedundant, 0, &[]);
    site.assert_filled(&november[0]);
    site.expect(0, Command::Backup, 0, &["november#"]);
}
