//! Functions beside tonic (gRPC) and NATS request/reply in one run, over loopback, all with bytes that come back as they are.
//!
//! | row | what is measured |
//! |---|---|
//! | `calls/1` | one call after the other: the median time; also of an item that is sent and answered on two streams |
//! | `calls/64` | 64 calls under way at any time: calls per second |
//!
//! Both ends are in this process, in one runtime; NATS has its server besides, a process that this program starts on a port of
//! its own, and is left out where there is none. Ours are encrypted and proven, the others in the clear. Their order
//! changes with each round.

use std::{
    future::ready,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use mosaik::{
    Network,
    functions::Caller,
    streams::{Consumer, Producer},
};
use tokio::sync::Mutex;

use crate::{Answer, Echo, Options, grpc, middle, nats, node};

impl Echo for Caller<Bytes, Bytes, ()> {
    fn call(&self, argument: Bytes) -> Answer<'_> {
        let call = Self::call(self, argument);
        Box::pin(async move { Ok(call.await?) })
    }
}

/// An item on one stream that is answered on another, one at a time.
struct Streams {
    ping: Producer<Bytes>,
    pong: Mutex<Consumer<Bytes>>,
}

impl Streams {
    async fn new(here: &Network, there: &Network) -> anyhow::Result<Self> {
        let ping = here.streams().producer().with_stream_id("ping").build()?;
        let pong = Mutex::new(here.streams().consumer().with_stream_id("pong").build());
        let mut from = there.streams().consumer::<Bytes>().with_stream_id("ping").build();
        let to = there.streams().producer::<Bytes>().with_stream_id("pong").build()?;
        ping.when().subscribed().await;
        to.when().subscribed().await;
        tokio::spawn(async move {
            while let Some(item) = from.next().await {
                if to.send(item).await.is_err() {
                    return;
                }
            }
        });
        Ok(Self { ping, pong })
    }
}

impl Echo for Streams {
    fn call(&self, argument: Bytes) -> Answer<'_> {
        Box::pin(async move {
            let mut pong = self.pong.lock().await;
            self.ping.send(argument).await?;
            pong.next().await.context("the stream ended")
        })
    }
}

#[tokio::main]
pub(crate) async fn compare(options: &Options) -> anyhow::Result<()> {
    let Options { rounds, time, .. } = *options;
    let (here, there) = (node().await?, node().await?);
    here.discovery().sync_with(there.local().addr()).await?;
    let handler = there.functions().handler().with_function_id("echo");
    let _handler = handler.serve(|argument: Bytes, _| async move { Ok::<_, ()>(argument) })?;
    let ours: Caller<Bytes, Bytes, ()> = here.functions().caller().with_function_id("echo").build();
    ours.when().online().await;

    let mut all: Vec<(&str, Box<dyn Echo>)> = vec![
        ("functions", Box::new(ours)),
        ("streams", Box::new(Streams::new(&here, &there).await?)),
        ("tonic", Box::new(grpc::start().await?)),
    ];
    let server = nats::Server::start();
    match &server {
        Ok(server) => all.push(("nats", Box::new(server.client().await?))),
        Err(why) => println!("without NATS: {why}"),
    }
    let small = Bytes::from_static(&[7; 32]);
    let mut figures = vec![(Vec::new(), Vec::new()); all.len()];
    for round in 0..rounds {
        for place in 0..all.len() {
            let at = (round + place) % all.len();
            let (name, echo) = &all[at];
            figures[at].0.push(median(time, &**echo, &small).await?);
            // Streams have no calls that could be told apart.
            if *name != "streams" {
                figures[at].1.push(rate(time, &**echo, &small, 64).await);
            }
        }
    }
    let figures: Vec<_> =
        figures.into_iter().map(|(one, many)| (middle(one), middle(many))).collect();
    let (one, many) = (figures[0].0.unwrap_or_default(), figures[0].1.unwrap_or_default());
    for ((name, _), (time, rate)) in all.iter().zip(&figures) {
        if let Some(time) = time {
            println!(
                "RESULT name=calls/1 of={name} time={time:.1} unit=us functions/this={:.3}",
                one / time
            );
        }
        if let Some(rate) = rate {
            println!(
                "RESULT name=calls/64 of={name} rate={rate:.0} unit=calls/s functions/this={:.3}",
                many / rate
            );
        }
    }
    Ok(())
}

/// The median time of calls that are made one after the other, in microseconds.
async fn median(time: Duration, echo: &dyn Echo, argument: &Bytes) -> anyhow::Result<f64> {
    let (begun, mut all) = (Instant::now(), Vec::new());
    while begun.elapsed() < time {
        let start = Instant::now();
        anyhow::ensure!(echo.call(argument.clone()).await? == *argument, "another answer");
        all.push(start.elapsed());
    }
    all.sort();
    Ok(all[all.len() / 2].as_secs_f64() * 1e6)
}

/// Calls per second with so many under way.
async fn rate(time: Duration, echo: &dyn Echo, argument: &Bytes, under_way: usize) -> f64 {
    let begun = Instant::now();
    let calls = stream::repeat(()).take_while(|()| ready(begun.elapsed() < time));
    let calls = calls.map(|()| echo.call(argument.clone())).buffer_unordered(under_way);
    let answered = calls.fold(0_u64, async |sum, answer| sum + u64::from(answer.is_ok())).await;
    answered as f64 / begun.elapsed().as_secs_f64()
}
