//! Steps that measure the time from an outage to the next acknowledged write.

use std::time::Duration;

use super::cluster::Cluster;
use crate::{failure::Failure, net::HostId, swarm::millis, world::Fault};

/// The time after a partition heals within which every voter must have written.
const HEALING: Duration = Duration::from_secs(3);

pub(super) fn long_partition(cluster: &mut Cluster) -> Result<Duration, Failure> {
    let count = 4 + cluster.rng.below(2) as usize;
    cluster.resize(count)?;
    let mut voters = cluster.voters.clone();
    cluster.rng.shuffle(&mut voters);
    let heal = cluster.partition(&voters[..2]);
    cluster.idle(4 * 60_000, 13 * 60_000)?;
    cluster.world.inject(heal);
    let outage = cluster.write(&voters)?;
    if outage >= HEALING {
        return Err(cluster.stalled(format_args!("the first write took {outage:?}")));
    }
    Ok(outage)
}

pub(super) fn kill_leader(cluster: &mut Cluster) -> Result<Duration, Failure> {
    let (leader, followers) = cluster.roles(&cluster.voters)?;
    cluster.kill(leader);
    let outage = cluster.write(&followers)?;
    cluster.idle(0, 8_000)?;
    cluster.start(&[leader])?;
    Ok(outage)
}

pub(super) fn pause_leader(cluster: &mut Cluster) -> Result<Duration, Failure> {
    let (leader, followers) = cluster.roles(&cluster.voters)?;
    let pause = millis(&mut cluster.rng, 3_000, 15_000);
    cluster.world.inject(Fault::Freeze(leader, pause));
    let outage = cluster.write(&followers)?;
    cluster.wait_for(pause)?;
    Ok(outage)
}

pub(super) fn isolate_leader(cluster: &mut Cluster) -> Result<Duration, Failure> {
    let (leader, followers) = cluster.roles(&cluster.voters)?;
    let heal = cluster.partition(&[leader]);
    let outage = cluster.write(&followers)?;
    cluster.idle(0, 15_000)?;
    cluster.world.inject(heal);
    Ok(outage)
}

pub(super) fn restart_all(cluster: &mut Cluster) -> Result<Duration, Failure> {
    let (voters, begin) = (cluster.voters.clone(), cluster.world.now());
    voters.iter().for_each(|host| cluster.kill(*host));
    cluster.start(&voters)?;
    cluster.write(&voters)?;
    Ok(cluster.world.now().since(begin))
}

pub(super) fn packet_loss(cluster: &mut Cluster, time: Duration) -> Result<(), Failure> {
    let term = |cluster: &Cluster| {
        let term = |host: &HostId| Some(cluster.status(*host)?.term);
        cluster.voters.iter().filter_map(term).max()
    };
    let before = term(cluster);
    cluster.world.inject(Fault::Loss(50_000));
    cluster.wait_for(time)?;
    cluster.world.inject(Fault::Loss(0));
    if term(cluster) != before {
        return Err(cluster.stalled(format_args!("there was an election since {before:?}")));
    }
    Ok(())
}
