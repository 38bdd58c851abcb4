//! The mosaik client and server of `mosaik bench`: echo calls, and streams that the server counts.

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
    MAX_DURATION, PING_BYTES, RESPONSE_TIMEOUT,
    results::{CALLERS, StreamRate},
};
use crate::input::SecretOption;

/// A request to count the items of a stream for the given duration.
type Count = (StreamId, Duration);
/// The number of items received, and the time it took to receive them.
type Counted = (u64, Duration);

/// Raw bytes that are sent without serialization, so that encoding is not measured.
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

/// Returns a builder for a node with automatic discovery and relaying turned off.
fn node(secret: &SecretOption) -> NetworkBuilder {
    secret
        .apply(Network::builder("mosaik bench"))
        .with_relay_mode(RelayMode::Off)
        .with_books(Books::isolated())
        .with_discovery(Config::builder().no_auto_bootstrap())
}

/// The benchmark server, which echoes calls and counts stream items.
pub(super) struct Server {
    network: Network,
    _handlers: (Handler<Payload, Payload>, Handler<Count, Counted, String>),
}

impl Server {
    pub(super) async fn start(
        addr: SocketAddr,
        secret: &SecretOption,
    ) -> Result<Self, Box<dyn Error>> {
        let network = node(secret).with_addresses(addr).build().await?;
        let echo = network.functions().handler().with_function_id("echo");
        let echo = echo.serve(|payload, _| async { Ok(payload) })?;
        let streams = network.streams().clone();
        let counter =
            network.functions().handler().with_function_id("count").with_max_concurrent(1);
        let counter = counter.serve(move |(stream, time): Count, _| {
            let (items, time) =
                (streams.consumer().with_stream_id(stream).build(), time.min(MAX_DURATION));
            async move {
                let counted = timeout(time + RESPONSE_TIMEOUT, count(items, time)).await;
                counted
                    .ok()
                    .flatten()
                    .ok_or_else(|| "timed out waiting for stream items".to_owned())
            }
        })?;
        Ok(Self { network, _handlers: (echo, counter) })
    }

    pub(super) async fn shutdown(self) {
        self.network.shutdown().await;
    }
}

/// Counts the items received during `time`, which starts at the first item.
async fn count(mut items: Consumer<Payload>, time: Duration) -> Option<Counted> {
    items.next().await?;
    let (begun, mut count) = (Instant::now(), 0);
    while begun.elapsed() < time {
        items.next().await?;
        // Reading the clock costs as much as a small item, so buffered items are drained first.
        count += 1 + std::iter::from_fn(|| items.try_recv().ok()).take(1_024).count() as u64;
    }
    Some((count, begun.elapsed()))
}

/// The benchmark client. Each measurement runs in spawned tasks, as application code would.
pub(super) struct Client {
    network: Network,
    echo: Arc<Caller<Payload, Payload>>,
}

impl Client {
    /// Connects to a server. Returns `None` if it does not respond.
    pub(super) async fn connect(
        host: &str,
        secret: &SecretOption,
    ) -> Result<Option<Self>, Box<dyn Error>> {
        let network = node(secret).with_bootstrap(host).build().await?;
        let echo = network.functions().caller().with_function_id("echo");
        let echo = Arc::new(echo.with_call_timeout(RESPONSE_TIMEOUT).build());
        let answered = echo.call(Payload(Bytes::new())).await.is_ok();
        Ok(answered.then_some(Self { network, echo }))
    }

    /// Makes sequential calls for `time` and returns the latency of each.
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

    /// Measures calls per second with [`CALLERS`] concurrent callers.
    pub(super) async fn calls(&self, time: Duration) -> Result<f64, Box<dyn Error>> {
        let begun = Instant::now();
        let all = try_join_all((0..CALLERS).map(|_| self.round_trips(time))).await?;
        Ok(all.iter().map(Vec::len).sum::<usize>() as f64 / begun.elapsed().as_secs_f64())
    }

    /// Measures the rate at which the server receives stream items of `size` bytes.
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
        let counted = counter.call_with_timeout((stream, time), time + 2 * RESPONSE_TIMEOUT).await;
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
