//! A diskless node without any setting, which opens a handle for each request and crashes at times
//! (GRP-146, GRP-147).
//!
//! Any other member would keep the data and the indexes, so this node has a network of its own.

use std::time::Duration;

use mosaik_collections::{Map, Version};

use crate::{
    Cluster, Failure, Role,
    clock::millis,
    cluster::{includes, production_world, seeded},
    executor::Options,
};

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
    Ok(())
}

fn write<T, E>(cluster: &mut Cluster, write: impl Future<Output = Result<T, E>>) -> Flow<T> {
    let result = cluster.try_within(TIMEOUT, write)?.and_then(Result::ok);
    result.ok_or_else(|| Failure::Liveness("a write of a lone node has not succeeded".into()))
}
