//! Set-up that several simulation tests share.

use std::{fmt::Debug, time::Duration};

use mosaik_proto::{Digest, groups::GroupConfig};
use mosaik_sim::{Failure, GroupSpec, HostId, NodeSpec, World, scenario};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

pub(crate) const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Runs a seed twice, asserts that both reports are equal, and returns the report.
pub(crate) fn run_twice<R: Debug + PartialEq>(
    seed: u64,
    run: impl Fn() -> Result<R, Failure>,
) -> Result<R, Failure> {
    let run = || run().inspect_err(|_| eprintln!("seed {seed}"));
    let report = run()?;
    assert_eq!(run()?, report, "seed {seed}");
    Ok(report)
}

/// Returns both directions of all paths between two sets of hosts.
pub(crate) fn between(a: &[usize], b: &[usize]) -> Vec<(HostId, HostId)> {
    let pairs = a.iter().flat_map(|a| b.iter().map(|b| (HostId(*a), HostId(*b))));
    pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect()
}

/// Describes one of `nodes` nodes, which has all the others as its seeds.
pub(crate) fn seeded_by_all(node: usize, nodes: usize) -> NodeSpec {
    let mut spec = NodeSpec::new(scenario::network());
    spec.bootstrap = (0..nodes).filter(|at| *at != node).map(HostId).collect();
    spec
}

/// Adds a restartable member of the test group, without clients of its own.
pub(crate) fn add_member(world: &mut World, node: NodeSpec, change: impl FnOnce(&mut GroupConfig)) {
    let host = world.add_node(node);
    let mut config = GroupConfig::new(scenario::groups::group(), Digest::hash(b"a secret"));
    config.restartable = true;
    change(&mut config);
    let mut member = GroupSpec::new(config);
    member.clients = 0;
    world.add_group(host, member);
}
