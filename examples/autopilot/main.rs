//! Nine processes in three zones keep a replicated set through failures, without an operator.
//!
//! ```sh
//! cargo run --example autopilot    # a few minutes, mostly spent waiting
//! ```
//!
//! Each member has only a secret, seeds, a failure domain and a directory; see
//! `member.rs`. All of them write all the time. This file is the platform that starts, stops and
//! kills them. Between two steps it waits for `online()` and `redundant()`, as a readiness check would.

mod cluster;
mod member;

use anyhow::Result;

use self::cluster::{Cluster, HOSTS, ZONES};

fn main() -> Result<()> {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [] => run(&mut Cluster::new()?),
        [role] if role == "member" => member::run(),
        _ => anyhow::bail!("this example takes no arguments"),
    }
}

fn run(cluster: &mut Cluster) -> Result<()> {
    let all = Vec::from_iter(0..HOSTS);
    let hosts_in = |zone| Vec::from_iter((zone..HOSTS).step_by(ZONES.len()));
    cluster.start(&all)?;
    cluster.settle("nine hosts have started")?;

    let leader = cluster.leader()?;
    for _ in 0..5 {
        cluster.kill(&[leader]);
        cluster.start(&[leader])?;
    }
    cluster.settle("the first leader has crashed five times")?;

    for (zone, name) in ZONES.iter().enumerate() {
        cluster.kill(&hosts_in(zone));
        cluster.check_writes()?;
        cluster.start(&hosts_in(zone))?;
        cluster.settle(&format!("zone {name} was lost, and is back"))?;
    }

    for (zone, name) in ZONES.iter().enumerate() {
        cluster.stop(&hosts_in(zone))?;
        cluster.erase(&hosts_in(zone))?;
        cluster.start(&hosts_in(zone))?;
        cluster.settle(&format!("zone {name} has new hosts, with new keys and empty disks"))?;
    }

    let extra = &all[ZONES.len()..];
    cluster.stop(extra)?;
    cluster.settle("scaled to three hosts")?;
    cluster.check_writes()?;
    cluster.start(extra)?;
    cluster.settle("scaled to nine hosts")?;

    let writes = cluster.check_replicas()?;
    println!("{writes} writes on {HOSTS} hosts: no acknowledged write was lost");
    Ok(())
}
