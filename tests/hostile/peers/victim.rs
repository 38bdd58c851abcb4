//! The node under attack, with an honest peer.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use mosaik::{
    Network, NetworkId,
    network::LinkLimits,
    proto::limits,
    streams::{Producer, StreamEvent},
};
use mosaik_testkit::{eventually, scaled, size::pick, soon};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    task::JoinHandle,
};

use super::counts;
use crate::common::{Data2, discover_all, no_auto_bootstrap};

/// Limits how many attack tests run at once. Each saturates a processor, which could make another
/// fail spuriously.
static ATTACKS: Semaphore = Semaphore::const_new(2);

/// Returns link limits with a short handshake timeout, which still leaves a busy machine time for TLS.
pub(crate) fn hasty() -> LinkLimits {
    LinkLimits { handshake_timeout: scaled(Duration::from_secs(3)), ..LinkLimits::default() }
}

/// Returns link limits with the longest handshake timeout.
pub(crate) fn patient() -> LinkLimits {
    LinkLimits { handshake_timeout: limits::HANDSHAKE_TIMEOUT_MOST, ..LinkLimits::default() }
}

/// Starts a node that asks for no proof of a secret, so that an attack gets past the handshake.
pub(crate) async fn open_node(id: NetworkId) -> Network {
    let builder = Network::builder(id).with_open_access().with_discovery(no_auto_bootstrap());
    soon(builder.build()).await.expect("a node")
}

/// A node, and an honest peer that gets items from it all the time.
pub(crate) struct Victim {
    pub(crate) node: Network,
    pub(crate) honest: Network,
    pub(crate) producer: Producer<Data2>,
    stop: Arc<AtomicBool>,
    arrived: Arc<AtomicU64>,
    sender: JoinHandle<u64>,
    receiver: JoinHandle<()>,
    _attack: SemaphorePermit<'static>,
}

impl Victim {
    pub(crate) async fn new() -> Self {
        Self::with(patient()).await
    }

    pub(crate) async fn with(limits: LinkLimits) -> Self {
        counts::install();
        let attack = ATTACKS.acquire().await.expect("never closed");
        let id = NetworkId::random();
        let node_ = open_node(id).await;
        let honest = open_node(id).await;
        discover_all([&node_, &honest]).await;
        let producer = node_.streams().produce::<Data2>();
        let mut consumer = honest.streams().consume::<Data2>();
        soon(producer.when().subscribed()).await;
        // The honest peer connects first, so that a short handshake timeout does not apply to it.
        node_.admission().set_limits(limits).expect("valid limits");
        let (stop, arrived) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let sender = tokio::spawn({
            let (producer, stop) = (producer.clone(), stop.clone());
            async move {
                let mut next = 0;
                while !stop.load(Ordering::Relaxed) {
                    soon(producer.send(Data2(next))).await.expect("sent");
                    next += 1;
                    tokio::time::sleep(Duration::from_millis(pick(20, 1))).await;
                }
                next
            }
        });
        let receiver = tokio::spawn({
            let arrived = arrived.clone();
            async move {
                let mut events = consumer.events();
                while let Some(Data2(n)) = consumer.next().await {
                    assert_eq!(n, arrived.fetch_add(1, Ordering::Relaxed), "each once, in order");
                    while let Ok(Some(event)) = events.try_recv() {
                        assert!(matches!(event, StreamEvent::Connected { .. }), "{event:?}");
                    }
                }
            }
        });
        Self { node: node_, honest, producer, stop, arrived, sender, receiver, _attack: attack }
    }

    /// Makes handshakes that begin from now on time out soon, or not at all.
    pub(crate) fn expect_timeout(&self, expected: bool) {
        let limits = if expected { hasty() } else { patient() };
        self.node.admission().set_limits(limits).expect("valid limits");
    }

    /// Number of items that the honest peer has received.
    pub(crate) fn arrived(&self) -> u64 {
        self.arrived.load(Ordering::Relaxed)
    }

    /// Ends the honest traffic, and checks that all of it arrived over the first subscription.
    pub(crate) async fn was_undisturbed(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        let sent = soon(self.sender).await.expect("the sender was never refused");
        let arrived = self.arrived;
        eventually(|| arrived.load(Ordering::Relaxed) == sent).await;
        assert!(!self.receiver.is_finished(), "the receiver saw nothing wrong");
        self.receiver.abort();
        assert_eq!(self.producer.missed(), 0);
        let catalog = self.node.discovery().catalog();
        assert!(catalog.get(&self.honest.local().id()).is_some(), "still known");
        assert!(sent > 0);
        println!("{sent} honest items meanwhile");
        sent
    }
}
