//! The program of a host: it opens the store, and starts the tasks of the pipeline.

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::future::select;
use mosaik_collections::{CollectionConfig, Store};
use mosaik_driver::{
    conformance::Stores,
    discovery::ConfigBuilder,
    storage::{LogStore, Wal},
};
use mosaik_proto::ids::GroupId;

use super::{
    locking, readers,
    shop::{Phase, Shared, Shop},
    workload,
};
use crate::{
    executor::{Host, Network},
    net::HostId,
    presets::collections::LOG,
};

/// The hosts that bootstrap the store.
pub(super) const VOTERS: usize = 3;
/// The interval at which a program retries to open the store, and checks whether to retire.
const POLL: Duration = Duration::from_millis(250);

pub(super) async fn voter(host: Host, shared: Arc<Shared>) {
    run(host, shared, CollectionConfig::default(), true).await;
}

/// A writer that does not vote. Every other one has no disk.
pub(super) async fn client(host: Host, shared: Arc<Shared>) {
    let durable = host.id().0.is_multiple_of(2);
    run(host, shared, CollectionConfig::default().non_voting(), durable).await;
}

async fn run(host: Host, shared: Arc<Shared>, config: CollectionConfig, durable: bool) {
    let seeds: Vec<_> = (0..VOTERS).map(|voter| host.endpoint_of(HostId(voter))).collect();
    let discovery = ConfigBuilder::default().with_bootstrap(seeds);
    let mut builder = host.network("orders").with_discovery(discovery);
    if durable {
        builder = builder.with_stores(Arc::new(Disks(host.clone())));
    }
    let network = builder.build().await.expect("no other node is running");
    let store = <Store>::writer_with_config(&network, "shop", config.with_founders(VOTERS));
    select(pin!(host.stopping()), pin!(serve(&host, &shared, &network, &store))).await;
    network.shutdown().await;
}

/// Resolves when the host has retired.
async fn serve(host: &Host, shared: &Arc<Shared>, network: &Network, store: &Store) {
    let shop = loop {
        match Shop::open(host, shared, store).await {
            Some(shop) => break shop,
            None => host.sleep(POLL).await,
        }
    };
    host.spawn(workload::place_orders(Arc::clone(&shop)));
    host.spawn(workload::push_mails(Arc::clone(&shop)));
    host.spawn(workload::work(Arc::clone(&shop), workload::Line::Jobs));
    host.spawn(workload::work(Arc::clone(&shop), workload::Line::Mails));
    host.spawn(workload::check_stats(Arc::clone(&shop)));
    host.spawn(readers::sum_events(Arc::clone(&shop)));
    host.spawn(readers::follow_recent(Arc::clone(&shop)));
    host.spawn(locking::contend(Arc::clone(&shop)));
    while shop.phase() == Phase::Faults {
        host.sleep(POLL).await;
        if shared.lock().retiring.take_if(|it| *it == host.id()).is_some() {
            // A retirement that the faults interrupt must be as safe as one that ends.
            let _ = network.retire().await;
            return;
        }
    }
    std::future::pending().await
}

/// The disks of a host, one for each group.
#[derive(Debug)]
struct Disks(Host);

impl Stores for Disks {
    fn store(&self, group: &GroupId) -> Box<dyn LogStore> {
        Box::new(Wal::on(Box::new(self.0.disk(&group.to_string()))))
    }

    fn log_bytes(&self) -> (u64, u64) {
        LOG
    }
}
