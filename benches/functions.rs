//! Calls between two nodes in one process, over loopback.
//!
//! `cargo bench --bench functions [-- [--rounds N] [--seconds S]]`
//!
//! | row | what is measured |
//! |---|---|
//! | `functions/call` | median latency of one call at a time, compared with a round trip on two streams |
//! | `functions/calls/64` | calls per second with 64 in flight |
//! | `functions/large` | calls per second with 8 in flight and 64 KiB in each direction |

use std::time::{Duration, Instant};

use mosaik::{Bytes, Network, NetworkId, functions::Caller, streams::Producer};
use mosaik_bench_support::{
    load::call_rate,
    options::{self, Options},
    report::{comparison, median, percentile, result},
};

type Echo = Caller<Bytes, Bytes, ()>;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Some(Options { rounds, time, .. }) = options::parse() else { return Ok(()) };
    let id = NetworkId::random();
    let (here, there) = (Network::new(id).await?, Network::new(id).await?);
    here.discovery().sync_with(there.local().addr()).await?;

    let _handler = there
        .functions()
        .handler()
        .with_function_id("echo")
        .serve(|argument: Bytes, _| async move { Ok::<_, ()>(argument) })?;
    let echo: Echo = here.functions().caller().with_function_id("echo").build();
    echo.when().online().await;
    let ping: Producer<Bytes> = here.streams().producer().with_stream_id("ping").build()?;
    let mut pong = here.streams().consumer::<Bytes>().with_stream_id("pong").build();
    let (mut from, to) = (
        there.streams().consumer::<Bytes>().with_stream_id("ping").build(),
        there.streams().producer::<Bytes>().with_stream_id("pong").build()?,
    );
    tokio::spawn(async move {
        while let Some(item) = from.next().await {
            if to.send(item).await.is_err() {
                return;
            }
        }
    });

    ping.when().online().await;

    let (small, large) = (Bytes::from_static(&[7; 32]), Bytes::from(vec![7; 64 * 1024]));
    let mut figures = [const { Vec::new() }; 4];
    for _ in 0..rounds {
        let call = async || drop(echo.call(small.clone()).await.expect("the call succeeds"));
        figures[0].push(median_latency(time, call).await);
        let round_trip = async || {
            ping.send(small.clone()).await.expect("the stream is open");
            pong.next().await.expect("the item returns");
        };
        figures[1].push(median_latency(time, round_trip).await);
        figures[2].push(call_rate(time, 64, || echo.call(small.clone())).await);
        figures[3].push(call_rate(time, 8, || echo.call(large.clone())).await);
    }
    let [call, round_trip, small_calls, large_calls] = figures.map(median);
    comparison("functions/call", call, "streams", round_trip, "us");
    result("functions/calls/64", small_calls, "calls/s");
    result("functions/large", large_calls, "calls/s");
    Ok(())
}

/// Repeats `operation` for `time`, and returns its median latency in microseconds.
async fn median_latency(time: Duration, mut operation: impl AsyncFnMut()) -> f64 {
    let (begun, mut latencies) = (Instant::now(), Vec::new());
    while begun.elapsed() < time {
        let start = Instant::now();
        operation().await;
        latencies.push(start.elapsed());
    }
    percentile(&mut latencies, 50)
}
