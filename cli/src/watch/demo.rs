//! The demo: real nodes and a real guest in the simulator, with faults that come and go.

mod programs;

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use mosaik::{Digest, PeerId, inspect, proto::time::Instant};
use mosaik_sim::{Failure, Fault, HostId, level2::World};

use super::{survey::Survey, watcher::Watcher};

/// The time that the world has run when the demo begins: groups are founded, and the first fault shows.
const HEAD_START: Duration = Duration::from_secs(14);
/// The time after which the faults repeat.
const ROUND: Duration = Duration::from_secs(80);
/// The hosts, in the order of their numbers.
const HOSTS: [&str; 7] =
    ["store-1", "store-2", "store-3", "gateway", "archive", "sensor-1", "sensor-2"];

/// A simulated network and the guest that watches it.
pub(crate) struct Demo {
    world: World,
    watcher: Arc<OnceLock<Arc<Watcher>>>,
    /// The ids and names under which the last sensor is shown again: simulating a thousand nodes takes more than a
    /// processor.
    copies: Vec<(PeerId, String)>,
    /// The moment up to which faults are scheduled.
    planned: Instant,
}

impl Demo {
    /// The number of nodes that are simulated.
    pub(crate) const NODES: u16 = HOSTS.len() as u16;

    /// A network of this many nodes.
    pub(crate) fn new(nodes: u16) -> Self {
        let mut world = World::new(1);
        for name in HOSTS {
            world.spawn_node(name, programs::run);
        }
        let watcher = Arc::<OnceLock<_>>::default();
        let slot = Arc::clone(&watcher);
        world.spawn_node("guest", move |host| {
            let slot = Arc::clone(&slot);
            async move {
                let network = programs::node(&host).with_tags(inspect::GUEST).build().await;
                let network = network.expect("a simulated node starts");
                let watcher = Watcher::new(&network, None, move || host.now());
                Arc::clone(slot.get_or_init(|| watcher)).run().await;
            }
        });
        let names = (3..3 + nodes.saturating_sub(Self::NODES)).map(|n| format!("sensor-{n}"));
        let copies = names.map(|name| (PeerId::from_bytes(Digest::from(&name).into()), name));
        Self { world, watcher, copies: copies.collect(), planned: Instant::ZERO }
    }

    /// Lets time pass, and returns what the guest knows then.
    pub(crate) fn advance(&mut self, time: Duration) -> Result<Vec<Survey>, Failure> {
        let until = self.world.now().max(Instant::ZERO + HEAD_START) + time;
        while self.planned <= until {
            self.plan();
        }
        self.world.run_until(until)?;
        let Some(mut survey) = self.watcher.get().map(|it| it.survey()) else { return Ok(vec![]) };
        let original = self.world.host(HostId(HOSTS.len() - 1)).peer_id();
        if let Some(original) = survey.nodes.get(&original).cloned() {
            for (peer, name) in &self.copies {
                survey.nodes.entry(*peer).or_insert_with(|| original.clone()).name.clone_from(name);
            }
        }
        Ok(vec![survey])
    }

    /// Schedules one round of faults.
    fn plan(&mut self) {
        const HOUR_MS: i64 = 3_600_000;
        let [first, second, _, gateway, archive, sensor, _] = std::array::from_fn(HostId);
        let path = vec![(gateway, sensor), (sensor, gateway)];
        let faults = [
            (9, Fault::Pause(archive, Duration::from_secs(12))),
            (18, Fault::Crash(first)),
            (26, Fault::Crash(second)),
            (36, Fault::Start(first)),
            (38, Fault::Start(second)),
            (46, Fault::Jump(sensor, HOUR_MS)),
            (54, Fault::Jump(sensor, -HOUR_MS)),
            (56, Fault::Cut(path.clone())),
            (74, Fault::Mend(path)),
        ];
        for (second, fault) in faults {
            self.world.schedule(self.planned + Duration::from_secs(second), fault);
        }
        self.planned = self.planned + ROUND;
    }
}
