//! Tests application code in the simulator. Sensors stream readings to a monitor under packet loss,
//! partitions and crashes. Time is virtual and there are no sockets, so twenty runs of half a
//! minute take a second or two.
//!
//! `cargo run --example simulate` runs seeds 1 to 20, `cargo run --example simulate 7` seed 7
//! alone. A seed always gives the same run.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik::proto::{PeerId, time::Instant};
use mosaik_sim::{Failure, Fault, Host, HostId, level2::World};

/// A reading: the sensor's id, its restart count and a sequence number.
type Reading = (PeerId, u32, u64);
/// The latest reading of every sensor.
type Board = Arc<Mutex<BTreeMap<PeerId, (u32, u64)>>>;

const SECOND: Duration = Duration::from_secs(1);

/// Runs a sensor, which publishes ten readings per second.
async fn sensor(host: Host, lives: Arc<Mutex<u32>>) {
    let life = {
        let mut lives = lives.lock().expect("the lock is not poisoned");
        *lives += 1;
        *lives
    };
    let network = host.network("weather").build().await.expect("a node");
    network.discovery().dial(host.endpoint_of(HostId(0))).await;
    let producer = network.streams().producer::<Reading>().with_stream_id("readings");
    let producer = producer.build().expect("a producer");
    for number in 0.. {
        if producer.send((network.local().id(), life, number)).await.is_err() {
            return;
        }
        host.sleep(SECOND / 10).await;
    }
}

/// The program under test. It records the latest readings and checks that none is out of order.
async fn monitor(host: Host, board: Board) {
    let network = host.network("weather").build().await.expect("a node");
    let mut readings = network.streams().consumer::<Reading>().with_stream_id("readings").build();
    while let Some((sensor, life, number)) = readings.next().await {
        let now = (life, number);
        let before = board.lock().expect("the lock is not poisoned").insert(sensor, now);
        assert!(before < Some(now), "{sensor} went from {before:?} back to {now:?}");
    }
}

/// Injects faults for twenty seconds, then checks that the monitor catches up.
fn run(seed: u64) -> Result<String, Failure> {
    let mut world = World::new(seed);
    let board = Board::default();
    let shown = Arc::clone(&board);
    let hub = world.spawn_node("monitor", move |host| monitor(host, Arc::clone(&shown)));
    let sensors: Vec<HostId> = (0..3)
        .map(|number| {
            let lives = Arc::default();
            let program = move |host| sensor(host, Arc::clone(&lives));
            world.spawn_node(&format!("sensor {number}"), program)
        })
        .collect();
    // Faults are drawn from the seed like everything else.
    let mut rng = world.host(hub).rng("faults");
    world.inject(Fault::Loss(50_000));
    for second in 2..20 {
        let victim = sensors[rng.below(3) as usize];
        let paths = vec![(hub, victim), (victim, hub)];
        let at = Instant::ZERO + SECOND * second;
        match rng.below(4) {
            0 => world.schedule(at, Fault::Reset(hub, victim)),
            1 => {
                world.schedule(at, Fault::Crash(victim));
                world.schedule(at + SECOND, Fault::Start(victim));
            }
            2 => {
                world.schedule(at, Fault::Cut(paths.clone()));
                world.schedule(at + SECOND * rng.below(8) as u32, Fault::Mend(paths));
            }
            _ => world.schedule(at, Fault::Jump(victim, 60_000)),
        }
    }
    world.run_for(20 * SECOND)?;
    world.inject(Fault::Calm);
    world.run_for(10 * SECOND)?;
    // Every sensor must deliver a newer reading within two seconds.
    let before = board.lock().expect("the lock is not poisoned").clone();
    let well = |_: &World| {
        let board = board.lock().expect("the lock is not poisoned");
        let moves = |sensor: &PeerId| board.get(sensor) > before.get(sensor);
        let moving = board.keys().filter(|sensor| moves(sensor)).count();
        if moving == 3 {
            Ok(())
        } else {
            Err(format!("{moving} of 3 sensors deliver new readings"))
        }
    };
    world.run_until_holds(world.now() + 2 * SECOND, well)?;
    let board = board.lock().expect("the lock is not poisoned");
    let lives: u32 = board.values().map(|(life, _)| life).sum();
    Ok(format!(
        "passed, with {lives} starts of {} sensors; trace {}",
        board.len(),
        world.trace_hash()
    ))
}

fn main() -> Result<(), Failure> {
    let seeds = match std::env::args().nth(1).map(|seed| seed.parse()) {
        Some(Ok(seed)) => seed..=seed,
        _ => 1..=20,
    };
    for seed in seeds {
        let report = run(seed).inspect_err(|_| eprintln!("seed {seed} failed"))?;
        println!("seed {seed}: {report}");
    }
    Ok(())
}
