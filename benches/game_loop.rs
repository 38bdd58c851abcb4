//! The time that a node takes from a 60 Hz loop, with 10,000 small items a second over loopback,
//! and the bandwidth of such a loop.
//!
//! `cargo bench --bench game_loop [-- [--rounds N] [--seconds S] [FILTER]]`
//!
//! The loop has a fixed tick and `Threads::Pool`, and its peer runs on tokio. `run` has no budget, so
//! its time is all the work of a tick. A row covers N times S seconds, and at least ten. The socket has
//! the default buffers.
//!
//! | row | what is measured |
//! |---|---|
//! | `game_loop/{receive,send}/run/{p50,p99}` | the time in `Driver::run` per tick |
//! | `game_loop/{receive,send}/tick/{p50,p99}` | also the socket's system calls and the handles |
//! | `game_loop/{receive,send}/rate` | the items that arrived per second |
//! | `game_loop/bulk/{30kB,1MB}` | the bytes that the loop sends per second in items of this size |
//! | `game_loop/bulk/budget` | the same for 30 kB, if `run` has a budget of 2 ms |

use std::{
    net::UdpSocket,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use mosaik::{
    Bytes, Network, NetworkId, Wait,
    embed::{self, Driver, Threads},
    streams::Producer,
};
use mosaik_bench_support::{
    options::{self, Options},
    report::{percentile, result},
};

const TICK: Duration = Duration::from_nanos(1_000_000_000 / 60);
const ITEMS_PER_SECOND: f64 = 10_000.0;
const WARM_UP: Duration = Duration::from_secs(1);
/// The shortest measurement, which has six ticks above its 99th percentile.
const TIME_MIN: Duration = Duration::from_secs(10);

type Item = [u8; 32];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Receive,
    Send,
}

fn main() -> Result<()> {
    let Some(options) = options::parse::<Options>() else { return Ok(()) };
    let time = TIME_MIN.max(options.time * u32::try_from(options.rounds)?);
    let rows = [("game_loop/receive", Direction::Receive), ("game_loop/send", Direction::Send)];
    for (name, direction) in rows {
        if options.wants(name) {
            measure(name, direction, time)?;
        }
    }
    let rows = [
        ("game_loop/bulk/30kB", 30_000, Duration::MAX),
        ("game_loop/bulk/1MB", 1_000_000, Duration::MAX),
        ("game_loop/bulk/budget", 30_000, Duration::from_millis(2)),
    ];
    for (name, bytes, budget) in rows {
        if options.wants(name) {
            measure_bulk(name, bytes, budget, time)?;
        }
    }
    Ok(())
}

/// A loop with its node, and a peer with its runtime.
struct Nodes {
    tokio: tokio::runtime::Runtime,
    peer: Network,
    game: Game,
    network: embed::Network,
}

fn start(budget: Duration) -> Result<Nodes> {
    let id = NetworkId::random();
    let tokio =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let peer = tokio.block_on(Network::builder(id).with_addresses(([127, 0, 0, 1], 0)).build())?;
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    socket.set_nonblocking(true)?;
    let driver = Driver::new(socket.local_addr()?, Threads::Pool);
    let network = driver.builder(id).with_bootstrap(peer.local().addr()).build().wait()?;
    let game = Game { driver, socket, budget, next_tick: Instant::now() };
    Ok(Nodes { tokio, peer, game, network })
}

fn measure(name: &str, direction: Direction, time: Duration) -> Result<()> {
    let Nodes { tokio, peer, mut game, network } = start(Duration::MAX)?;
    let arrived = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&arrived);
    let mut use_handles: Box<dyn FnMut()> = match direction {
        Direction::Receive => {
            let mut source = Source::new(peer.streams().produce());
            tokio.spawn(async move {
                loop {
                    source.send_due();
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            });
            let mut consumer = network.streams().consume::<Item>();
            Box::new(move || {
                while consumer.try_recv().is_ok() {
                    counter.fetch_add(1, Relaxed);
                }
            })
        }
        Direction::Send => {
            let mut consumer = peer.streams().consume::<Item>();
            tokio.spawn(async move {
                while consumer.next().await.is_some() {
                    counter.fetch_add(1, Relaxed);
                }
            });
            let mut source = Source::new(network.streams().produce());
            Box::new(move || source.send_due())
        }
    };

    let (costs, rate) = game.measure(time, &arrived, &mut use_handles);
    report(&format!("{name}/run"), costs.iter().map(|cost| cost.run).collect());
    report(&format!("{name}/tick"), costs.iter().map(|cost| cost.tick).collect());
    result(&format!("{name}/rate"), rate, "items/s");
    Ok(())
}

fn measure_bulk(name: &str, item_bytes: usize, budget: Duration, time: Duration) -> Result<()> {
    let Nodes { tokio, peer, mut game, network } = start(budget)?;
    let arrived = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&arrived);
    let mut consumer = peer.streams().consume::<Bytes>();
    tokio.spawn(async move {
        while let Some(item) = consumer.next().await {
            counter.fetch_add(item.len() as u64, Relaxed);
        }
    });
    let producer = network.streams().produce::<Bytes>();
    let item = Bytes::from(vec![7; item_bytes]);
    let mut fill_queue = || while producer.try_send(item.clone()).is_ok() {};
    let (_, rate) = game.measure(time, &arrived, &mut fill_queue);
    result(name, rate / 1e6, "MB/s");
    Ok(())
}

fn report(name: &str, mut times: Vec<Duration>) {
    for percent in [50, 99] {
        result(&format!("{name}/p{percent}"), percentile(&mut times, percent), "us");
    }
}

/// A loop with a fixed tick.
struct Game {
    driver: Driver,
    socket: UdpSocket,
    budget: Duration,
    next_tick: Instant,
}

/// The time that one tick took.
struct Cost {
    run: Duration,
    tick: Duration,
}

impl Game {
    /// Warms up, and returns the cost of each tick and the growth of `arrived` per second.
    fn measure(
        &mut self,
        time: Duration,
        arrived: &AtomicU64,
        use_handles: &mut dyn FnMut(),
    ) -> (Vec<Cost>, f64) {
        while arrived.load(Relaxed) == 0 {
            self.tick(use_handles);
        }
        self.play(WARM_UP, use_handles);
        let before = arrived.load(Relaxed);
        let started = Instant::now();
        let costs = self.play(time, use_handles);
        (costs, (arrived.load(Relaxed) - before) as f64 / started.elapsed().as_secs_f64())
    }

    fn play(&mut self, time: Duration, use_handles: &mut dyn FnMut()) -> Vec<Cost> {
        (0..time.as_nanos() / TICK.as_nanos()).map(|_| self.tick(use_handles)).collect()
    }

    fn tick(&mut self, use_handles: &mut dyn FnMut()) -> Cost {
        self.next_tick += TICK;
        thread::sleep(self.next_tick.saturating_duration_since(Instant::now()));
        let started = Instant::now();
        let mut buffer = [0; 1_500];
        while let Ok((length, from)) = self.socket.recv_from(&mut buffer) {
            self.driver.receive(from, &buffer[..length]);
        }
        use_handles();
        let run_started = Instant::now();
        self.driver.run(self.budget);
        let run = run_started.elapsed();
        while let Some(packet) = self.driver.poll_transmit() {
            let _ = self.socket.send_to(&packet.data, packet.to);
        }
        Cost { run, tick: started.elapsed() }
    }
}

/// Sends items at a constant rate. Those that the stream refuses are missing from the measured rate.
struct Source {
    producer: Producer<Item>,
    started: Instant,
    offered: u64,
}

impl Source {
    fn new(producer: Producer<Item>) -> Self {
        Self { producer, started: Instant::now(), offered: 0 }
    }

    fn send_due(&mut self) {
        let due = (self.started.elapsed().as_secs_f64() * ITEMS_PER_SECOND) as u64;
        for _ in self.offered..due {
            let _ = self.producer.try_send([7; 32]);
        }
        self.offered = due;
    }
}
