//! A node does not retire over data that would be lost with it.

use mosaik::collections::eventual;
use mosaik_sim::HostId;

use super::hosts::{Command, Site};
use crate::common::simulated_nodes::Nodes;

#[test]
fn grp_120_retiring_fails_until_a_closed_map_is_opened() {
    for restarts in [false, true] {
        let mut site = Site::new(1);
        let november = site.filled("november");
        site.close(november);
        if restarts {
            site.restart(0);
        }
        site.add();
        let old = site.node(0);
        let error = site.cluster.wait(old.retire()).expect_err("the map needs this node");
        assert!(error.failed.is_empty() && error.closed.len() == 1, "{error}");
        assert!(error.to_string().contains("\"november\""), "{error}");

        let november = site.open("november", &[0, 1, 2, 3]);
        site.assert_filled(&november[3]);
        site.cluster.wait(old.retire()).expect("retired");
        site.cluster.wait(old.retire()).expect("a repetition is harmless");
        site.restart(0);
        let old = site.node(0);
        site.cluster.wait(old.retire()).expect("the files show the retirement");
        site.cluster.stop(HostId(0));
        site.expect(3, Command::WaitRedundant, 0, &["november"]);
    }
}

#[test]
fn the_cli_retires_once_a_closed_map_is_forgotten_or_deleted() {
    let mut site = Site::new(2);
    let _current = site.filled("december");
    let closed = [site.filled("october"), site.filled("november")];
    site.close(closed);
    site.expect(0, Command::Forget("december"), 2, &["is open"]);
    site.expect(0, Command::Retire, 1, &["retired", "october#", "november#", "mosaik forget"]);
    site.expect(0, Command::Forget("october"), 0, &[".forgotten-"]);
    let november = site.open("november", &[0, 1, 2]);
    site.assert_filled(&november[0]);
    site.cluster.wait(november[0].delete()).expect("deleted");
    let old = site.node(0);
    site.cluster.wait(old.retire()).expect("the deleted files do not count");
    site.expect(0, Command::Retire, 0, &[]);

    site.cluster.stop(HostId(1));
    site.expect(1, Command::Forget("october"), 0, &[".forgotten-"]);
    site.expect(1, Command::Forget("october"), 2, &["no group matches"]);
}

#[test]
fn a_map_that_is_dropped_before_it_loads_still_needs_the_node() {
    let mut site = Site::new(3);
    let november = site.filled("november");
    site.close(november);
    site.close(site.open("november", &[0, 1]));
    site.expect(2, Command::WaitRedundant, 0, &["\"november\" is Closed"]);
    site.expect(0, Command::Retire, 1, &["november#"]);
}

#[test]
fn an_eventual_collection_is_handed_over_before_a_node_retires() {
    let mut site = Site::new(4);
    let _current = site.filled("december");
    let open = |site: &Site, host, name: &str| eventual::Set::<u32>::new(&site.node(host), name);
    let seen = open(&site, 0, "seen");
    let unused = open(&site, 0, "unused");
    site.cluster.wait(unused.when().online());
    site.cluster.wait(seen.insert(7)).expect("stored");
    site.close((seen, unused));
    site.expect(0, Command::WaitRedundant, 1, &["seen#", "no other reachable node"]);
    let output = site.expect(0, Command::Retire, 1, &["seen#", "not open"]);
    assert!(!output.text.contains("unused"), "{output:?}");

    let seen = open(&site, 0, "seen");
    site.cluster.wait(seen.when().online());
    site.expect(0, Command::Retire, 1, &["seen#", "no other member has all writes"]);
    let copies = [open(&site, 1, "seen"), open(&site, 2, "seen")];
    site.expect(0, Command::Retire, 0, &[]);
    site.cluster.wait_until(|| copies.iter().all(|copy| copy.contains(&7)));
    site.close((seen, copies));
    site.cluster.stop(HostId(0));
    let node = site.node(1);
    assert_eq!(site.cluster.wait(node.data_at_risk()), []);
}

#[test]
fn grp_120_a_member_without_storage_does_not_take_over_an_eventual_collection() {
    let mut site = Site::new(5);
    let seen = eventual::Set::<u32>::new(&site.node(0), "seen");
    let client = site.cluster.start_node(|builder| builder).network;
    let in_memory = eventual::Set::<u32>::new(&client, "seen");
    site.cluster.wait(seen.insert(7)).expect("stored");
    site.cluster.wait_until(|| in_memory.try_contains(&7) == Ok(true));
    site.expect(0, Command::Retire, 1, &["seen#", "on its disk"]);
    let _durable = eventual::Set::<u32>::new(&site.node(1), "seen");
    site.expect(0, Command::Retire, 0, &[]);
}

#[test]
fn grp_120_stale_copies_do_not_make_a_closed_eventual_collection_redundant() {
    for crashes in [false, true] {
        let mut site = Site::new(6);
        let open = |site: &Site, host| eventual::Set::<u32>::new(&site.node(host), "seen");
        let risks = |site: &mut Site, host| {
            let node = site.node(host);
            site.cluster.wait(node.data_at_risk())
        };
        let seen = open(&site, 0);
        let copies = [open(&site, 1), open(&site, 2)];
        site.cluster.wait(seen.insert(1)).expect("stored");
        site.cluster.wait_until(|| copies.iter().all(|copy| copy.try_contains(&1) == Ok(true)));
        site.close(copies);
        site.cluster.wait(seen.insert(2)).expect("stored");
        if crashes {
            site.cluster.crash(HostId(0));
            site.cluster.start(HostId(0));
        }
        site.close(seen);
        let found = risks(&mut site, 0);
        assert!(found.len() == 1 && found[0].reason.contains("all of its writes"), "{found:?}");
        assert_eq!(risks(&mut site, 1), []);

        let seen = open(&site, 0);
        let copy = open(&site, 1);
        site.cluster.wait_until(|| copy.try_contains(&2) == Ok(true));
        site.close(copy);
        site.restart(0);
        site.close(seen);
        assert_eq!(risks(&mut site, 0), []);
    }
}
