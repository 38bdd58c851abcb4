//! An operator who follows the runbook and the advice of its commands keeps a closed collection.

use std::time::Duration;

use mosaik::collections::Set;
use mosaik_sim::{Action, CheckError, Cluster, Collection, Node, Workload};

struct Orders;

impl Workload for Orders {
    async fn run(&self, node: Node) {
        let orders = Set::<u64>::new(node.network(), "orders");
        loop {
            node.next_operation(Duration::from_secs(2)).await;
            let write = node.begin_write();
            let result = orders.insert(write.id()).await;
            write.finish(&result);
        }
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let orders = Set::<u64>::new(node.network(), "orders");
        let read = node.begin_read();
        orders.sync().await?;
        read.check_content(orders.iter());
        Ok(())
    }

    fn collection(&self) -> Option<Collection> {
        Some(Collection::named("orders"))
    }
}

#[test]
fn a_closed_collection_survives_replacements_restores_and_recoveries() {
    for (seed, action) in [(1, Action::Replace), (2, Action::Restore), (3, Action::Recover)] {
        let builder = Cluster::builder(seed).with_workload(Orders);
        let mut cluster = builder.start_nodes().expect("started");
        cluster.run_for(Duration::from_secs(5)).expect("no violation");
        for action in [Action::Close, action, Action::Replace] {
            cluster.apply(action).expect("no violation");
        }
        cluster.verify().expect("all orders are there");
    }
}
