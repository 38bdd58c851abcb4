//! The workload of a host: it opens the store, and starts the tasks of the pipeline.

use std::{future::pending, ops::Range, pin::pin, sync::Arc, time::Duration};

use futures_util::future::select;
use mosaik_collections::{CollectionConfig, Store};

use super::{
    locking, readers, replica,
    shop::{Phase, Pipeline, Shop},
    workload::{self, Line},
};
use crate::{
    cluster::{CheckError, Node, Workload},
    executor::{Host, NetworkBuilder},
    net::HostId,
    presets::settings::{LOG, seeds},
};

/// The hosts that bootstrap the store.
pub(super) const VOTERS: usize = 3;
/// The hosts that never vote.
const NON_VOTERS: Range<usize> = VOTERS..VOTERS + 2;
/// The interval at which a program retries to open the store, and checks whether to retire.
const POLL: Duration = Duration::from_millis(250);

pub(super) fn configure(host: &Host) -> NetworkBuilder {
    host.network("orders").with_bootstrap(seeds(host, 0..VOTERS)).with_log_bytes(LOG.0, LOG.1)
}

impl Workload for Arc<Pipeline> {
    async fn run(&self, node: Node) {
        let mut config = CollectionConfig::default().with_founders(VOTERS);
        if NON_VOTERS.contains(&node.host().id().0) {
            config = config.non_voting();
        }
        let store = <Store>::writer_with_config(node.network(), "shop", config);
        select(pin!(node.host().stopping()), pin!(serve(&node, self, &store))).await;
        node.network().shutdown().await;
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let shop = self.shops.of(&node)?;
        let first = self.shop(HostId(0))?;
        Ok(replica::check(&shop, &first)?)
    }

    fn kind(&self) -> &'static str {
        "orders"
    }
}

/// Resolves when the host has retired.
async fn serve(node: &Node, pipeline: &Arc<Pipeline>, store: &Store) {
    let host = node.host();
    let shop = loop {
        match Shop::open(node, pipeline, store).await {
            Some(shop) => break shop,
            None => host.sleep(POLL).await,
        }
    };
    host.spawn(workload::place_orders(Arc::clone(&shop)));
    host.spawn(workload::push_mails(Arc::clone(&shop)));
    host.spawn(workload::work(Arc::clone(&shop), Line::Jobs));
    host.spawn(workload::work(Arc::clone(&shop), Line::Mails));
    host.spawn(workload::check_stats(Arc::clone(&shop)));
    host.spawn(readers::sum_events(Arc::clone(&shop)));
    host.spawn(readers::follow_recent(Arc::clone(&shop)));
    host.spawn(locking::contend(Arc::clone(&shop)));
    while shop.phase() == Phase::Faults {
        host.sleep(POLL).await;
        if pipeline.lock().retiring.take_if(|it| *it == host.id()).is_some() {
            // A retirement that the faults interrupt must be as safe as one that ends.
            let _ = node.network().retire().await;
            return;
        }
    }
    pending().await
}
