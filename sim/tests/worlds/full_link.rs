//! Streams, calls and a group that share one slow, saturated link over real QUIC.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use mosaik_driver::{discovery::ConfigBuilder, groups::GroupKey, streams::StreamEvent};
use mosaik_proto::ids::StreamId;
use mosaik_sim::{
    Failure, Fault, HostId,
    level2::{Bottleneck, Host, Network, Options, Paths, World},
    net,
};
use mosaik_testkit::size;

const STREAMS: usize = 8;
const ITEM_BYTES: usize = 1_024;
const LARGE_ITEM: usize = 64 * 1024;
const WARM_UP: Duration = Duration::from_secs(8);

/// The measurements of both hosts.
#[derive(Debug, Default)]
struct Stats {
    received: [u64; STREAMS],
    calls: u64,
    slowest_call: Duration,
    /// Each term and leader that a member has seen.
    leaders: BTreeSet<String>,
}

#[derive(Clone, Default)]
struct Shared(Arc<Mutex<Stats>>);

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Stats> {
        self.0.lock().expect("no panic")
    }
}

fn stream_id(stream: usize) -> StreamId {
    format!("bulk {stream}").as_str().into()
}

/// Starts a node and joins a group of both hosts, whose quorum depends on the link.
async fn start(host: &Host, stats: &Shared) -> Network {
    let all = [0, 1].map(|id| host.endpoint_of(HostId(id)));
    let discovery = ConfigBuilder::default().with_bootstrap(all[1 - host.id().0].clone());
    let network =
        host.network("full link").with_discovery(discovery).build().await.expect("a node");
    let founders: BTreeSet<_> = all.iter().map(|peer| peer.id).collect();
    let group =
        network.groups().with_key(GroupKey::from_secret("group")).with_founders(founders).join();
    group.when().online().await;
    host.sleep(Duration::from_secs(1)).await;
    let (clock, stats) = (host.clone(), stats.clone());
    host.spawn(async move {
        loop {
            let status = group.status();
            stats.lock().leaders.insert(format!("{:?} {:?}", status.term, status.leader));
            clock.sleep(Duration::from_millis(20)).await;
        }
    });
    network
}

/// Saturates all streams and answers calls.
async fn sender(host: Host, stats: Shared) {
    let network = start(&host, &stats).await;
    for stream in 0..STREAMS {
        let producer = network
            .streams()
            .producer::<String>()
            .with_stream_id(stream_id(stream))
            .build()
            .expect("a new stream");
        host.spawn(async move { while producer.send("x".repeat(ITEM_BYTES)).await.is_ok() {} });
    }
    let echo = |number: u64, _| async move { Ok::<u64, ()>(number) };
    let _handler =
        network.functions().handler().with_function_id("echo").serve(echo).expect("a new function");
    host.stopping().await;
}

/// Reads all streams and makes calls. Fails the world if a stream disconnects or a call fails.
async fn receiver(host: Host, stats: Shared) {
    let network = start(&host, &stats).await;
    for stream in 0..STREAMS {
        let mut consumer =
            network.streams().consumer::<String>().with_stream_id(stream_id(stream)).build();
        let (mut events, watcher, stats) = (consumer.events(), host.clone(), stats.clone());
        host.spawn(async move {
            while let Ok(event) = events.recv().await {
                if let StreamEvent::Disconnected { reason, .. } = event {
                    watcher.fail(format_args!("stream {stream} was disconnected: {reason:?}"));
                }
            }
        });
        host.spawn(async move {
            while consumer.recv().await.is_some() {
                stats.lock().received[stream] += 1;
            }
        });
    }
    let caller = network.functions().caller::<u64, u64, ()>().with_function_id("echo").build();
    loop {
        let began = host.world_now();
        assert_eq!(caller.call(7).await.expect("the call succeeds"), 7);
        {
            let mut stats = stats.lock();
            stats.calls += 1;
            stats.slowest_call = stats.slowest_call.max(host.world_now().since(began));
        }
        host.sleep(Duration::from_millis(50)).await;
    }
}

#[test]
fn a_full_link_is_shared_fairly_and_keeps_its_leader() -> Result<(), Failure> {
    let one_way = Duration::from_millis(10);
    let net = net::Options { latency: one_way..=one_way, jitter_percent: 0, ..Default::default() };
    let mut world = World::with_options(1, Options { net, ..Options::default() });
    world.speak_quic(Paths::default());
    let stats = Shared::default();
    let (of_a, of_b) = (stats.clone(), stats.clone());
    let a = world.spawn_node("sender", move |host| sender(host, of_a.clone()));
    let b = world.spawn_node("receiver", move |host| receiver(host, of_b.clone()));
    let queue = Duration::from_millis(50);
    // Each packet is really encrypted, so the rate and the duration decide the cost of this test.
    let bits_per_second = size::pick(8_000_000, 20_000_000);
    let measured = Duration::from_secs(size::pick(20, 600));
    world.limit_link(a, b, Bottleneck { bits_per_second, queue });
    world.run_for(WARM_UP)?;
    let leaders = std::mem::take(&mut stats.lock().leaders);
    *stats.lock() = Stats { leaders, ..Stats::default() };
    world.run_for(measured)?;

    let stats = stats.lock();
    println!("{stats:?}");
    let total: u64 = stats.received.iter().sum();
    let capacity = bits_per_second / 8 * measured.as_secs() / ITEM_BYTES as u64;
    assert!((capacity * 3 / 4..=capacity).contains(&total), "{total} of {capacity} items");
    let share = total / STREAMS as u64;
    assert!(stats.received.iter().all(|it| it.abs_diff(share) <= share / 5), "{stats:?}");
    // Calls that waited for their turn behind the streams would reach half of this rate.
    assert!(
        stats.calls > 9 * measured.as_secs() && stats.slowest_call < Duration::from_secs(1),
        "{stats:?}"
    );
    assert!(
        stats.leaders.len() == 1 && stats.leaders.iter().all(|it| it.contains("Some")),
        "{stats:?}"
    );
    Ok(())
}

fn large_item(number: u64) -> String {
    format!("{number:>7},").repeat(LARGE_ITEM / 8)
}

/// WIN-03: the windows of QUIC and of the stream grow beyond their initial megabyte. The link then
/// survives a burst of loss, which leaves more gaps in the stream than quinn can put in order.
#[test]
#[ignore = "long: `cargo xtask long simulations` runs it"]
fn one_stream_fills_a_long_link_and_survives_a_burst_of_loss() -> Result<(), Failure> {
    const BYTES_PER_SECOND: u64 = 25_000_000;
    let one_way = Duration::from_millis(150);
    let net = net::Options { latency: one_way..=one_way, jitter_percent: 0, ..Default::default() };
    let mut world = World::with_options(1, Options { net, ..Options::default() });
    world.speak_quic(Paths::default());
    let a = world.spawn_node("sender", |host| async move {
        let network = host.network("long link").build().await.expect("a node");
        let producer = network.streams().produce::<String>();
        for number in 0..u64::MAX {
            producer.send(large_item(number)).await.expect("the node runs");
        }
    });
    let stats = Shared::default();
    let counted = stats.clone();
    let b = world.spawn_node("receiver", move |host| {
        let stats = counted.clone();
        async move {
            let network = host.network("long link").build().await.expect("a node");
            let mut consumer = network.streams().consume::<String>();
            let mut events = consumer.events();
            network.discovery().dial(host.endpoint_of(a)).await;
            for number in 0u64.. {
                let item = consumer.recv().await.expect("the node runs");
                assert!(item == large_item(number), "item {number} is damaged");
                while let Ok(Some(event)) = events.try_recv() {
                    assert!(matches!(event, StreamEvent::Connected { .. }), "{event:?}");
                }
                stats.lock().received[0] += LARGE_ITEM as u64;
            }
        }
    });
    let link = Bottleneck { bits_per_second: 8 * BYTES_PER_SECOND, queue: 2 * one_way };
    world.limit_link(a, b, link);
    let rate_after = |world: &mut World, seconds| {
        world.run_for(Duration::from_secs(seconds))?;
        stats.lock().received[0] = 0;
        world.run_for(Duration::from_secs(1))?;
        Ok::<_, Failure>(stats.lock().received[0])
    };
    let rate = rate_after(&mut world, 9)?;
    assert!(rate > BYTES_PER_SECOND / 100 * 85, "{rate} B/s");
    world.inject(Fault::Loss(400_000));
    world.run_for(4 * one_way)?;
    world.inject(Fault::Calm);
    let rate = rate_after(&mut world, 3)?;
    assert!(rate > BYTES_PER_SECOND / 2, "{rate} B/s after the loss");
    Ok(())
}
