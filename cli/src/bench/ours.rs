//! The measurements of mosaik: calls that are echoed, and streams that the server counts.

use std::{
    convert::Infallible,
    error::Error,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use mosaik::{
    Bytes, Datum, Network, NetworkBuilder, StreamId,
    discovery::Config,
    driver::book::Books,
    functions::{Caller, Handler},
    futures::future::try_join_all,
    network::RelayMode,
    streams::Consumer,
};
use tokio::time::timeout;

use super::{
    LONGEST, PATIENCE, PING_BYTES,
    figures::{CALLERS, StreamRate},
};

/// A request to count the items of a stream for a time.
type Count = (StreamId, Duration);
/// The items that came, and the time that they took.
type Counted = (u64, Duration);

/// Bytes that travel as they are, so that no encoding is measured.
#[derive(Clone)]
struct Payload(Bytes);

impl Datum for Payload {
    type EncodeError = Infallible;
    type DecodeError = Infallible;

    fn encode(&self) -> Result<Bytes, Infallible> {
        Ok(self.0.clone())
    }

    fn decode(bytes: &[u8]) -> Result<Self, Infallible> {
        Ok(Self(Bytes::copy_from_slice(bytes)))
    }
}

/// A node that meets only whom it is told to.
fn node() -> NetworkBuilder {
    Network::builder("mosaik bench")
        .with_relay_mode(RelayMode::Off)
        .with_books(Books::isolated())
        .with_discovery(Config::builder().no_auto_bootstrap())
}

/// The end that answers and counts.
pub(super) struct Server {
    network: Network,
    _handlers: (Handler<Payload, Payload>, Handler<Count, Counted, String>),
}

impl Server {
    pub(super) async fn start(addr: SocketAddr) -> Result<Self, Box<dyn Error>> {
        let network = node().with_addresses(addr).build().await?;
        let echo = network.functions().handler().with_function_id("echo");
        let echo = echo.serve(|payload, _| async { Ok(payload) })?;
        let streams = network.streams().clone();
        let counter =
            network.functions().handler().with_function_id("count").with_max_concurrent(1);
        let counter = counter.serve(move |(stream, time): Count, _| {
            let (items, time) =
                (streams.consumer().with_stream_id(stream).build(), time.min(LONGEST));
            async move {
                let counted = timeout(time + PATIENCE, count(items, time)).await;
                counted.ok().flatten().ok_or_else(|| "the items stopped coming".to_owned())
            }
        })?;
        Ok(Self { network, _handlers: (echo, counter) })
    }

    pub(super) async fn shutdown(self) {
        self.network.shutdown().await;
    }
}

/// Counts from the first item on.
async fn count(mut items: Consumer<Payload>, time: Duration) -> Option<Counted> {
    items.next().await?;
    let (begun, mut count) = (Instant::now(), 0);
    while begun.elapsed() < time {
        items.next().await?;
        // The clock costs as much as a small item, so it is read once for all that are there.
        count += 1 + std::iter::from_fn(|| items.try_recv().ok()).take(1_024).count() as u64;
    }
    Some((count, begun.elapsed()))
}

/// The end that asks and sends. Each measurement runs in tasks, as the work of a program would.
pub(super) struct Client {
    network: Network,
    echo: Arc<Caller<Payload, Payload>>,
}

impl Client {
    /// Connects to a server. `None` if none answers.
    pub(super) async fn connect(host: &str) -> Result<Option<Self>, Box<dyn Error>> {
        let network = node().with_bootstrap(host).build().await?;
        let echo = network.functions().caller().with_function_id("echo");
        let echo = Arc::new(echo.with_call_timeout(PATIENCE).build());
        let answered = echo.call(Payload(Bytes::new())).await.is_ok();
        Ok(answered.then_some(Self { network, echo }))
    }

    /// The times of calls, one after the other.
    pub(super) async fn round_trips(
        &self,
        time: Duration,
    ) -> Result<Vec<Duration>, Box<dyn Error>> {
        let (echo, ping) = (Arc::clone(&self.echo), Payload(Bytes::from_static(&[0; PING_BYTES])));
        let calls = tokio::spawn(async move {
            let (begun, mut times) = (Instant::now(), Vec::new());
            while begun.elapsed() < time {
                let asked = Instant::now();
                echo.call(ping.clone()).await.map_err(|error| error.to_string())?;
                times.push(asked.elapsed());
            }
            Ok::<_, String>(times)
        });
        Ok(calls.await??)
    }

    /// Calls per second of [`CALLERS`] at once.
    pub(super) async fn calls(&self, time: Duration) -> Result<f64, Box<dyn Error>> {
        let begun = Instant::now();
        let all = try_join_all((0..CALLERS).map(|_| self.round_trips(time))).await?;
        Ok(all.iter().map(Vec::len).sum::<usize>() as f64 / begun.elapsed().as_secs_f64())
    }

    /// The rate at which items of this size arrive at the server.
    pub(super) async fn stream(
        &self,
        size: u32,
        time: Duration,
    ) -> Result<StreamRate, Box<dyn Error>> {
        let (stream, item) = (StreamId::random(), Payload(vec![0; size as usize].into()));
        let producer = self.network.streams().producer().with_stream_id(stream).build()?;
        let sending =
            tokio::spawn(async move { while producer.send(item.clone()).await.is_ok() {} });
        let counter = self.network.functions().caller::<Count, Counted, String>();
        let counter = counter.with_function_id("count").build();
        let counted = counter.call_with_timeout((stream, time), time + 2 * PATIENCE).await;
        sending.abort();
        let (items, took) = counted?;
        let items_per_second = items as f64 / took.max(time).as_secs_f64();
        Ok(StreamRate {
            size,
            items_per_second,
            bytes_per_second: items_per_second * f64::from(size),
        })
    }

    pub(super) async fn shutdown(self) {
        self.network.shutdown_within(Duration::ZERO).await;
    }
}
