//! Workloads of streams and calls that every messaging system runs.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    sync::Arc,
    thread,
    time::Instant,
};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use socket2::{Domain, Socket, Type};
use tokio::time::sleep;

use crate::{
    end::{End, spawn},
    figure::Figure,
    meter::{Counter, Latencies, link_share, rates_during, throughput, total_rate, warm_up},
    systems::Messaging,
};

/// The item size of a bulk stream that competes with other traffic.
pub(super) const BULK: usize = 1024;
/// The payload of round trips and calls.
const SMALL: Bytes = Bytes::from_static(&[7; 64]);

pub(super) async fn pubsub<S: Messaging>(end: &End, size: usize, subscribers: usize) -> Result<()> {
    if end.is_server() {
        let (system, address) = S::listen(end).await?;
        publish(&Arc::new(system), size, subscribers);
        end.serve(&address).await?;
        return end.report([]).await;
    }
    let mut counters = Vec::new();
    for _ in 0..subscribers {
        counters.push(subscribe(&Arc::new(S::connect(end, &end.server).await?), size));
    }
    let total = total_rate(end, &counters).await;
    let each = Figure::new("", total / subscribers as f64, "items/s");
    end.report([each].into_iter().chain(link_share(end, "share", total * size as f64))).await
}

pub(super) async fn round_trip<S: Messaging>(end: &End) -> Result<()> {
    if end.is_server() {
        return serve_beside_bulk(end, |it: Arc<S>| async move { it.echo().await }).await;
    }
    let system = Arc::new(S::connect(end, &end.server).await?);
    let latencies = Arc::new(Latencies::default());
    let (pinger, recorded) = (Arc::clone(&system), Arc::clone(&latencies));
    spawn(async move { pinger.ping(SMALL, &recorded).await });
    end.report(idle_and_beside_bulk(end, &system, &latencies).await).await
}

pub(super) async fn large_calls<S: Messaging>(end: &End) -> Result<()> {
    if end.is_server() {
        return calls::<S>(end).await;
    }
    let system = S::connect(end, &end.server).await?;
    let (caller, request) = (Arc::new(system.caller().await?), Bytes::from(vec![7; 256 << 10]));
    let call = move |_| {
        let (caller, request) = (Arc::clone(&caller), request.clone());
        async move {
            let length = request.len();
            ensure!(S::call(&caller, request).await?.len() == length, "the response is cut");
            Ok(())
        }
    };
    end.report([Figure::new("8", throughput(end, 8, call).await, "calls/s")]).await
}

pub(super) async fn calls<S: Messaging>(end: &End) -> Result<()> {
    if end.is_server() {
        return serve_beside_bulk(end, |it: Arc<S>| async move { it.answer().await }).await;
    }
    let system = Arc::new(S::connect(end, &end.server).await?);
    let caller = Arc::new(system.caller().await?);
    let call = move |_| {
        let caller = Arc::clone(&caller);
        async move {
            ensure!(
                S::call(&caller, SMALL).await? == SMALL,
                "the response differs from the request"
            );
            Ok(())
        }
    };
    let rate = Figure::new("64", throughput(end, 64, call.clone()).await, "calls/s");
    let latencies = Arc::new(Latencies::default());
    let recorded = Arc::clone(&latencies);
    spawn(async move {
        loop {
            let start = Instant::now();
            call(0).await?;
            recorded.record(start);
        }
    });
    end.report([rate].into_iter().chain(idle_and_beside_bulk(end, &system, &latencies).await)).await
}

pub(super) async fn beside_cubic<S: Messaging>(end: &End) -> Result<()> {
    if end.is_server() {
        let (system, address) = S::listen(end).await?;
        publish(&Arc::new(system), BULK, 1);
        let listener = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        listener
            .set_tcp_congestion(b"cubic")
            .context("cannot select TCP CUBIC; this needs root")?;
        listener.bind(&end.any_port().into())?;
        listener.listen(1)?;
        let tcp = listener.local_addr()?.as_socket().context("not an IP address")?;
        thread::spawn(move || {
            let (mut socket, _) = listener.accept().expect("the client connects");
            while socket.write_all(&[7; 1 << 16]).is_ok() {}
        });
        end.serve(&format!("{tcp} {address}")).await?;
        return end.report([]).await;
    }
    let (tcp, address) = end.server.split_once(' ').context("expected two addresses")?;
    let system = Arc::new(S::connect(end, address).await?);
    let (mut socket, received) = (TcpStream::connect(tcp)?, Arc::new(Counter::default()));
    let counters = [Arc::clone(&received), subscribe(&system, BULK)];
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = socket.read(&mut buffer) {
            received.add(length);
        }
    });
    warm_up(end, &counters).await;
    let (rates, ()) = rates_during(&counters, sleep(end.time)).await;
    let stream = link_share(end, "stream", rates[1] * BULK as f64);
    end.report(link_share(end, "tcp", rates[0]).into_iter().chain(stream)).await
}

/// Runs `service` on the server, together with a bulk stream that starts when the client subscribes.
async fn serve_beside_bulk<S: Messaging, F>(end: &End, service: impl Fn(Arc<S>) -> F) -> Result<()>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let (system, address) = S::listen(end).await?;
    let system = Arc::new(system);
    if S::STREAMS {
        publish(&system, BULK, 1);
    }
    spawn(service(system));
    end.serve(&address).await?;
    end.report([]).await
}

/// Measures latencies on an idle connection, and then while a bulk stream shares that connection.
async fn idle_and_beside_bulk<S: Messaging>(
    end: &End,
    system: &Arc<S>,
    latencies: &Latencies,
) -> Vec<Figure> {
    latencies.next().await;
    sleep(end.warm_up / 4).await;
    let [p50, idle_p99] = latencies.percentiles(end.time).await;
    let mut figures = vec![Figure::new("p50", p50, "us"), Figure::new("p99", idle_p99, "us")];
    if S::STREAMS {
        let bulk = [subscribe(system, BULK)];
        warm_up(end, &bulk).await;
        let (rates, [p50, p99]) = rates_during(&bulk, latencies.percentiles(end.time)).await;
        figures.extend([
            Figure::new("beside-bulk/p50", p50, "us"),
            Figure::new("beside-bulk/p99", p99, "us"),
            Figure::new("beside-bulk/p99-growth", p99 / idle_p99, "times"),
            Figure::new("beside-bulk/stream", rates[0], "items/s"),
        ]);
    }
    figures
}

fn publish<S: Messaging>(system: &Arc<S>, size: usize, subscribers: usize) {
    let system = Arc::clone(system);
    spawn(async move { system.publish(vec![7; size].into(), subscribers).await });
}

/// Subscribes in the background, and returns the counter of received items.
fn subscribe<S: Messaging>(system: &Arc<S>, size: usize) -> Arc<Counter> {
    let (system, counter) = (Arc::clone(system), Arc::new(Counter::default()));
    let items = Arc::clone(&counter);
    let on_item = move |length| {
        assert_eq!(length, size, "an item has the wrong length");
        items.add(1);
    };
    spawn(async move { system.subscribe(on_item).await });
    counter
}
