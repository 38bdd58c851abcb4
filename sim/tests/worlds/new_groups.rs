//! Groups that are first opened while a partition is too young to have been noticed.
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_collections::Map;
use mosaik_driver::book::Books;
use mosaik_sim::{
    Failure, Fault, HostId,
    level2::{Host, NetworkBuilder, Paths, World},
};

use crate::support::{between, secs};

const PORT: u16 = 4_400;
const SEEDS: [usize; 3] = [0, 1, 2];
/// A writer that is no seed.
const WORKER: usize = 3;
/// The time in which the nodes meet.
const SETTLED: Duration = Duration::from_secs(30);

/// Nodes in the recommended setup. Some open a map, and write their own key to it.
struct Site {
    world: World,
    /// The maps of the hosts whose write was acknowledged.
    written: Arc<Mutex<BTreeMap<usize, Map<usize, ()>>>>,
}

impl Site {
    /// Returns once the nodes have met. The writers begin `delay` later.
    fn new(writers: &[usize], delay: Duration) -> Result<Self, Failure> {
        let mut site = Self { world: World::new(1), written: Arc::default() };
        site.world.speak_quic(Paths::default());
        for expected in SEEDS.into_iter().chain([WORKER]) {
            let written = Arc::clone(&site.written);
            let opens_after = writers.contains(&expected).then_some(SETTLED + delay);
            let run = move |host| run_node(host, opens_after, Arc::clone(&written));
            let id = site.world.spawn_node("node", run);
            assert_eq!(id, HostId(expected));
            site.world.volume(id);
        }
        site.world.run_for(SETTLED)?;
        Ok(site)
    }

    fn acknowledged(&self) -> Vec<usize> {
        self.written.lock().unwrap().keys().copied().collect()
    }
}

async fn run_node(
    host: Host,
    opens_after: Option<Duration>,
    written: Arc<Mutex<BTreeMap<usize, Map<usize, ()>>>>,
) {
    let seeds = SEEDS.map(|seed| format!("10.0.0.{}:{PORT}", seed + 1));
    let builder = NetworkBuilder::new("site")
        .with_books(Books::isolated())
        .with_addresses(SocketAddr::new(host.addr().ip(), PORT))
        .with_data_dir("/data")
        .with_autopilot()
        .with_bootstrap(seeds.to_vec());
    let network = builder.build().await.unwrap();
    if let Some(time) = opens_after {
        host.sleep(time).await;
        let map = Map::new(&network, "keys");
        if map.insert(host.id().0, ()).await.is_ok() {
            written.lock().unwrap().insert(host.id().0, map);
        }
    }
    host.stopping().await;
}

#[test]
fn grp_174_a_minority_starts_no_cluster_before_it_notices_the_partition() -> Result<(), Failure> {
    let [first, second, third] = SEEDS;
    let majority = [second, third];
    for writer in [first, WORKER] {
        for delay in [100, 1_000, 4_000].map(Duration::from_millis) {
            let mut site = Site::new(&[writer, second, third], delay)?;
            let cut = between(&[first, WORKER], &majority);
            site.world.inject(Fault::Cut(cut.clone()));
            site.world.run_for(secs(10))?;
            assert_eq!(site.acknowledged(), majority, "h{writer} after {delay:?}");
            site.world.inject(Fault::Mend(cut));
            site.world.run_for(secs(20))?;
            let keys = Vec::from_iter(site.written.lock().unwrap().values().map(|map| map.len()));
            assert_eq!(keys, [3; 3], "h{writer} after {delay:?}");
        }
    }
    Ok(())
}

#[test]
fn disc_81_a_silent_minority_of_the_seeds_delays_no_bootstrap() -> Result<(), Failure> {
    let [first, second, third] = SEEDS;
    for writer in [first, WORKER] {
        let mut site = Site::new(&[writer], Duration::from_millis(100))?;
        site.world.inject(Fault::Cut(between(&[third], &[first, second, WORKER])));
        site.world.run_for(secs(1))?;
        assert_eq!(site.acknowledged(), [writer]);
    }
    Ok(())
}
