//! A backup names what it lacks (STORE-94).

use mosaik::{
    collections::{CollectionConfig, Map, eventual},
    proto::Short,
};

use super::hosts::{Command, Numbers, SETTLE, Site};
use crate::common::simulated_nodes::Nodes;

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
