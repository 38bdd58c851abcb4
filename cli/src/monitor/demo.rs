//! `mosaik top --demo`: runs real nodes and a monitoring client in the simulator, with recurring
//! faults.

mod programs;

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use mosaik::{Digest, PeerId, inspect, proto::time::Instant};
use mosaik_sim::{Failure, Fault, HostId, level2::World};

use super::{poller::Poller, reports::NetworkReports};

/// How far the simulation is advanced at the start, so that groups have formed and a fault is
/// visible.
const HEAD_START: Duration = Duration::from_secs(14);
/// The interval at which the faults repeat.
const ROUND: Duration = Duration::from_secs(80);
/// The host names, indexed by `HostId`.
const HOSTS: [&str; 7] =
    ["store-1", "store-2", "store-3", "gateway", "archive", "sensor-1", "sensor-2"];

/// A simulated network and the client that monitors it.
pub(crate) struct Demo {
    world: World,
    poller: Arc<OnceLock<Arc<Poller>>>,
    /// The ids and names of extra nodes that repeat the last sensor's reports. Simulating a
    /// thousand real nodes would need more than one CPU.
    copies: Vec<(PeerId, String)>,
    /// The virtual time up to which faults have been scheduled.
    planned: Instant,
}

impl Demo {
    /// The number of nodes that are simulated.
    pub(crate) const NODES: u16 = HOSTS.len() as u16;

    /// Creates a demo network that shows `nodes` nodes.
    pub(crate) fn new(nodes: u16) -> Self {
        let mut world = World::new(1);
        for name in HOSTS {
            world.spawn_node(name, programs::run);
        }
        let poller = Arc::<OnceLock<_>>::default();
        let slot = Arc::clone(&poller);
        world.spawn_node("guest", move |host| {
            let slot = Arc::clone(&slot);
            async move {
                let network = programs::node(&host).with_tags(inspect::GUEST).build().await;
                let network = network.expect("a simulated node starts");
                let poller = Poller::new(&network, None, move || host.now());
                Arc::clone(slot.get_or_init(|| poller)).run().await;
            }
        });
        let names = (3..3 + nodes.saturating_sub(Self::NODES)).map(|n| format!("sensor-{n}"));
        let copies = names.map(|name| (PeerId::from_bytes(Digest::from(&name).into()), name));
        Self { world, poller, copies: copies.collect(), planned: Instant::ZERO }
    }

    /// Advances the simulation by `time`, and returns what the monitoring client has collected.
    pub(crate) fn advance(&mut self, time: Duration) -> Result<Vec<NetworkReports>, Failure> {
        let until = self.world.now().max(Instant::ZERO + HEAD_START) + time;
        while self.planned <= until {
            self.plan();
        }
        self.world.run_until(until)?;
        let Some(mut survey) = self.poller.get().map(|it| it.survey()) else { return Ok(vec![]) };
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
