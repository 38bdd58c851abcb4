//! Steps that measure the time from an outage to the next acknowledged write.

use std::time::Duration;

use super::site::Site;
use crate::{failure::Failure, net::HostId, swarm::millis, world::Fault};

/// The time after a partition heals within which every voter must have written.
const HEALING: Duration = Duration::from_secs(3);

pub(super) fn long_partition(site: &mut Site) -> Result<Duration, Failure> {
    let count = 4 + site.rng.below(2) as usize;
    site.resize(count)?;
    let mut voters = site.voters.clone();
    site.rng.shuffle(&mut voters);
    let heal = site.partition(&voters[..2]);
    site.idle(4 * 60_000, 13 * 60_000)?;
    site.inject(heal);
    let outage = site.write(&voters)?;
    if outage >= HEALING {
        return Err(site.stalled(format_args!("the first write took {outage:?}")));
    }
    Ok(outage)
}

pub(super) fn kill_leader(site: &mut Site) -> Result<Duration, Failure> {
    let (leader, followers) = site.roles(&site.voters)?;
    site.cluster.crash(leader);
    let outage = site.write(&followers)?;
    site.idle(0, 8_000)?;
    site.start(&[leader])?;
    Ok(outage)
}

pub(super) fn pause_leader(site: &mut Site) -> Result<Duration, Failure> {
    let (leader, followers) = site.roles(&site.voters)?;
    let pause = millis(&mut site.rng, 3_000, 15_000);
    site.inject(Fault::Freeze(leader, pause));
    let outage = site.write(&followers)?;
    site.wait_for(pause)?;
    Ok(outage)
}

pub(super) fn isolate_leader(site: &mut Site) -> Result<Duration, Failure> {
    let (leader, followers) = site.roles(&site.voters)?;
    let heal = site.partition(&[leader]);
    let outage = site.write(&followers)?;
    site.idle(0, 15_000)?;
    site.inject(heal);
    Ok(outage)
}

pub(super) fn restart_all(site: &mut Site) -> Result<Duration, Failure> {
    let (voters, begin) = (site.voters.clone(), site.cluster.now());
    voters.iter().for_each(|host| site.cluster.crash(*host));
    site.start(&voters)?;
    site.write(&voters)?;
    Ok(site.cluster.now().since(begin))
}

pub(super) fn packet_loss(site: &mut Site, time: Duration) -> Result<(), Failure> {
    let term = |site: &Site| {
        let term = |host: &HostId| Some(site.status(*host)?.term);
        site.voters.iter().filter_map(term).max()
    };
    let before = term(site);
    site.inject(Fault::Loss(50_000));
    site.wait_for(time)?;
    site.inject(Fault::Loss(0));
    if term(site) != before {
        return Err(site.stalled(format_args!("there was an election since {before:?}")));
    }
    Ok(())
}
