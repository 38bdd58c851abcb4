//! Tests a runtime that a program implements itself, with the paths that the guide to one's own
//! driver names.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::{SystemTime, UNIX_EPOCH},
};

use mosaik::{
    NetworkId,
    driver::{self, Config, Error, Launch, NetworkOn, runtime},
    proto::time::{Instant, Now, UnixMillis},
};
use mosaik_driver::conformance::StandaloneTransport;
use mosaik_driver_tokio::TokioRuntime;
use mosaik_testkit::soon;
use tokio::time::Sleep;

/// A runtime with only the required methods, which counts its tasks.
#[derive(Clone)]
struct OwnRuntime {
    origin: tokio::time::Instant,
    spawned: Arc<AtomicUsize>,
}

impl Default for OwnRuntime {
    fn default() -> Self {
        Self { origin: tokio::time::Instant::now(), spawned: Arc::default() }
    }
}

#[allow(unused_qualifications, reason = "the path is the one in the guide")]
impl mosaik::driver::Runtime for OwnRuntime {
    type Timer = OwnTimer;

    fn now(&self) -> Now {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970");
        let mono = Instant::ZERO + self.origin.elapsed();
        Now { mono, wall: UnixMillis(wall.as_millis() as u64) }
    }

    fn timer(&self) -> OwnTimer {
        OwnTimer { origin: self.origin, sleep: None }
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawned.fetch_add(1, Relaxed);
        tokio::spawn(task);
    }
}

impl Launch for OwnRuntime {
    fn launch(self, config: Config) -> Result<driver::Network, Error> {
        driver::quic::start(self, Arc::new(quinn::TokioRuntime), config)
    }
}

struct OwnTimer {
    origin: tokio::time::Instant,
    sleep: Option<Pin<Box<Sleep>>>,
}

impl runtime::Timer for OwnTimer {
    fn arm(&mut self, at: Option<Instant>) {
        let deadline = at.map(|at| self.origin + at.since(Instant::ZERO));
        self.sleep = deadline.map(|deadline| Box::pin(tokio::time::sleep_until(deadline)));
    }

    fn poll_fired(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(sleep) = &mut self.sleep else { return Poll::Pending };
        ready!(sleep.as_mut().poll(cx));
        self.sleep = None;
        Poll::Ready(())
    }
}

/// Starts nodes that reach their sockets only through the `Transport` trait.
#[derive(Default)]
struct OnOwnTransport;

impl Launch for OnOwnTransport {
    fn launch(self, config: Config) -> Result<driver::Network, Error> {
        let transport = bind(&config).map_err(Error::Bind)?;
        driver::start(OwnRuntime::default(), transport, config)
    }
}

#[allow(unused_qualifications, reason = "the path is the one in the guide")]
fn bind(config: &Config) -> std::io::Result<impl mosaik::driver::Transport + use<>> {
    let tokio = TokioRuntime::current();
    StandaloneTransport::bind(tokio.clone(), &tokio.quinn(), config.key(), config.addrs())
}

/// Sends an item each way between `own` and a node on tokio, and shuts both down.
async fn exchange_items(own: &driver::Network, id: NetworkId) -> anyhow::Result<()> {
    let other =
        soon(mosaik::Network::builder(id).with_bootstrap(own.local().addr()).build()).await?;
    for (from, to) in [(own, &*other), (&*other, own)] {
        let producer = from.streams().produce::<u64>();
        let mut consumer = to.streams().consume::<u64>();
        soon(producer.send(7)).await?;
        assert_eq!(soon(consumer.next()).await, Some(7));
    }
    soon(futures::future::join(own.shutdown(), other.shutdown())).await;
    Ok(())
}

#[tokio::test]
async fn a_node_on_a_custom_runtime_joins_a_network_over_quic() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let runtime = OwnRuntime::default();
    let own =
        soon(NetworkOn::<OwnRuntime>::builder(id).with_runtime(runtime.clone()).build()).await?;
    exchange_items(&own, id).await?;
    assert!(runtime.spawned.load(Relaxed) > 0, "the node ran on another runtime");
    Ok(())
}

#[tokio::test]
async fn a_node_on_a_custom_transport_exchanges_items() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let own = soon(NetworkOn::<OnOwnTransport>::new(id)).await?;
    exchange_items(&own, id).await
}
