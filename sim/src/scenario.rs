//! Ready-made runs for the command line and the tests.

pub mod cuts;
mod discovery;
mod eventual;
mod faults;
pub mod groups;
pub mod mutants;
pub mod single;
mod streams;

use std::time::Duration;

use mosaik_proto::{Digest, NetworkId, ids::Tag, rng::Rng};

pub use self::{
    discovery::{Discovery, DiscoveryReport},
    eventual::{Eventual, EventualReport},
    faults::{FaultReport, Faults},
    streams::{StreamReport, Streams},
};
use crate::{host::NodeSpec, net::HostId, world::World};

/// The network of all scenarios.
#[must_use]
pub fn network() -> NetworkId {
    Digest::hash(b"simulated")
}

/// Adds `nodes` hosts with `tags` tags each. They start within `spread` and use the first as seed.
pub fn cluster(world: &mut World, rng: &mut Rng, nodes: usize, spread: Duration, tags: usize) {
    let first = HostId(world.hosts().count());
    for spec in specs(first, rng, nodes, spread, tags) {
        world.add_node(spec);
    }
}

/// Returns the nodes of a [`cluster`] whose seed will be the host `first`.
fn specs(
    first: HostId,
    rng: &mut Rng,
    nodes: usize,
    spread: Duration,
    tags: usize,
) -> Vec<NodeSpec> {
    let spec = |node| {
        let mut spec = NodeSpec::new(network());
        if node > 0 {
            spec.start = Duration::from_nanos(rng.below(spread.as_nanos() as u64 + 1));
            spec.bootstrap = vec![first];
        }
        spec.tags = (0..tags).map(|tag| Tag::hash(format!("{node} {tag}").as_bytes())).collect();
        spec
    };
    (0..nodes).map(spec).collect()
}

/// Returns the random generator of a scenario, which is independent of the world's.
#[must_use]
pub fn generator(seed: u64) -> Rng {
    let mut bytes = [1; 32];
    bytes[..8].copy_from_slice(&seed.to_be_bytes());
    Rng::new(bytes)
}
