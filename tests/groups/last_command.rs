//! The term of the last command before a snapshot that was taken in a later term.

use std::{error::Error, time::Duration};

use mosaik::{
    collections::Map,
    groups::{ApplyContext, Cursor, Image, SnapshotMachine, StateMachine},
    *,
};
use mosaik_sim::{Cluster, HostId, Role};

use crate::common::{
    counter::machine,
    simulated_nodes::{Nodes as _, modelled},
};

const SECOND: Duration = Duration::from_secs(1);

/// Keeps the position of the command before the last.
#[derive(Default)]
struct Previous(Cursor);

impl StateMachine for Previous {
    type Command = u8;
    type QueryResult = ();
    machine!(SnapshotSync, "the previous command");

    fn apply(&mut self, _: u8, context: &dyn ApplyContext) {
        self.0 = context.committed();
    }

    fn query(&self, (): ()) {}
}

impl SnapshotMachine for Previous {
    fn freeze(&self) -> Image {
        Image::new(Vec::new())
    }

    fn restore(&self, _: &[u8]) -> Result<Self, Box<dyn Error + Send + Sync>> {
        Ok(Self::default())
    }
}

fn restart(cluster: &mut Cluster, host: HostId) -> Group<Previous> {
    cluster.stop(host);
    let network = cluster.start(host);
    let builder = network.groups().with_key(GroupKey::from_secret("previous"));
    let group = builder.with_state_machine(Previous::default()).join();
    cluster.wait(group.when().online());
    group
}

#[test]
fn grp_175_the_first_command_after_a_snapshot_sees_the_term_of_its_predecessor() {
    let mut cluster = modelled(1);
    let host = cluster.add_node(Role::Server, |builder| builder);
    let group = restart(&mut cluster, host);
    cluster.wait(group.execute(1)).expect("committed");
    let first = group.log_position();
    for _ in 0..2 {
        let group = restart(&mut cluster, host);
        assert!(group.status().term > first.term());
        cluster.wait(group.compact()).expect("compacted");
    }
    let group = restart(&mut cluster, host);
    cluster.wait(group.execute(2)).expect("committed");
    assert_eq!(group.read(|machine| machine.0), first);
}

#[test]
fn grp_175_a_snapshot_without_a_new_write_is_no_update() {
    let mut cluster = modelled(2);
    let host = cluster.add_node(Role::Server, |builder| builder);
    let restart = |cluster: &mut Cluster| {
        cluster.stop(host);
        let writer = Map::<u8, u8>::new(&cluster.start(host), "map");
        cluster.wait(writer.when().online());
        writer
    };
    let writer = restart(&mut cluster);
    cluster.wait(writer.insert(1, 1)).expect("committed");
    let node = cluster.start_node(|builder| builder);
    let reader = Map::<u8, u8>::reader(&node.network, "map");
    cluster.wait_until(|| reader.try_get(&1) == Ok(Some(1)));
    let updated = reader.when().updated();

    let mend = cluster.isolate(node.host);
    let writer = restart(&mut cluster);
    cluster.wait(writer.compact()).expect("compacted");
    // A restart drops the tail of the log, so the reader needs the snapshot.
    let writer = restart(&mut cluster);
    cluster.world().inject(mend);
    let term = writer.admin().status().term;
    cluster.wait_until(|| reader.is_online() && reader.admin().status().term == term);
    cluster.assert_pending(10 * SECOND, updated);
}
