//! A diskless node without any setting, which opens a handle for each request and crashes at times
//! (GRP-146, GRP-147, QUE-32).
//!
//! Any other member would keep the data and the indexes, so this node has a network of its own.

use std::time::Duration;

use futures_util::FutureExt as _;
use mosaik_collections::{Map, Queue, Version};
use mosaik_driver::Network;

use crate::{
    Cluster, Failure, Role,
    clock::millis,
    cluster::{includes, production_world, seeded},
    executor::Options,
};

const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(20);
const REQUESTS: u32 = 8;

type Flow<T = ()> = Result<T, Failure>;

/// Requires that only a crash loses a write, and that not even a crash repeats a version.
pub(super) fn run(seed: u64, trace: bool) -> Flow {
    if !includes(format_args!("a lone node")) {
        return Ok(());
    }
    let rng = &mut seeded(seed, "lone node");
    let world = production_world(seed, Options { trace, ..Options::default() });
    let mut cluster = Cluster::without_tokio(world);
    let host = cluster.add_node(Role::Client, |node| node);
    let mut network = cluster.start(host);
    let crash_before = 1 + rng.below(u64::from(REQUESTS) - 1) as u32;
    let mut kept = 0;
    let mut last = Version::default();
    for request in 0..REQUESTS {
        if request == crash_before {
            cluster.crash(host);
            network = cluster.start(host);
            kept = 0;
        }
        let map = Map::<u32, u32>::new(&network, "requests");
        let version = write(&mut cluster, map.insert(request, request))?;
        kept += 1;
        if version <= last || map.len() != kept {
            return Err(Failure::Safety(format!(
                "a lone node has {} of {kept} entries at version {version}, after {last}",
                map.len()
            )));
        }
        last = version;
        drop(map);
        cluster.run_for(millis(rng, 0, 8_000))?;
    }
    check_unstarted_job(&mut cluster, &network)
}

/// Lets the only attempt of a job expire in a worker that has not started it.
fn check_unstarted_job(cluster: &mut Cluster, network: &Network) -> Flow {
    let queue = Queue::<u32>::new(network, "jobs").with_retries(0);
    write(cluster, queue.push(0))?;
    let mut worker = queue.worker(1).with_ack_timeout(SECOND);
    // The first poll only joins the queue.
    drop(worker.next().now_or_never());
    cluster.run_for(5 * SECOND)?;
    if queue.dead_letters().is_empty() {
        return Ok(());
    }
    Err(Failure::Safety("a lone node has a dead letter that has never started".into()))
}

fn write<T, E>(cluster: &mut Cluster, write: impl Future<Output = Result<T, E>>) -> Flow<T> {
    let result = cluster.try_within(TIMEOUT, write)?.and_then(Result::ok);
    result.ok_or_else(|| Failure::Liveness("a write of a lone node has not succeeded".into()))
}
