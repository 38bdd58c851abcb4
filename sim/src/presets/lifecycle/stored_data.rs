//! Steps in which one host has the data and two start empty.

use mosaik_proto::groups::Blocked;

use super::{
    cluster::Cluster,
    node::{Opening, Role},
    recovery::{redirect_readers, restore_backup},
};
use crate::{failure::Failure, net::HostId, swarm::millis};

pub(super) fn grow(cluster: &mut Cluster) -> Result<(), Failure> {
    cluster.resize(1)?;
    cluster.verify()?;
    let first = cluster.voters[0];
    cluster.stop(first)?;
    cluster.idle(0, 8_000)?;
    add_empty_hosts(cluster, first)
}

pub(super) fn restore_late(cluster: &mut Cluster) -> Result<(), Failure> {
    let target = restore_backup(cluster)?;
    add_empty_hosts(cluster, target)?;
    cluster.write(&[target])?;
    redirect_readers(cluster, target)
}

pub(super) fn restore_apart(cluster: &mut Cluster) -> Result<(), Failure> {
    let target = restore_backup(cluster)?;
    // These have no clients, so that the ledger holds no write which is going to be discarded.
    let others = [(); 2].map(|()| cluster.spawn(Role::Foreign, true));
    cluster.set_seeds(&[target, others[0], others[1]]);
    let heal = cluster.partition(&others);
    cluster.start(&[target, others[0], others[1]])?;
    let node = cluster.node(others[0]);
    cluster.call("a write of the empty hosts", async move { node.writer().insert(0, 0).await })?;
    cluster.until("the second cluster", |cluster| cluster.is_healthy(&others, &[]))?;

    cluster.world.inject(heal);
    let lineage = cluster.status(target).and_then(|status| status.lineage);
    let lineage = lineage.ok_or_else(|| cluster.stalled("no lineage"))?;
    cluster.until("the empty hosts to stop", |cluster| {
        let blocked = |host: &HostId| cluster.status(*host)?.blocked.clone();
        others.iter().all(|host| blocked(host) == Some(Blocked::Stopped(lineage)))
    })?;
    let node = cluster.node(cluster.roles(&others)?.0);
    cluster.call("yield_to", async move { node.admin.yield_to(lineage).await })?;
    others.into_iter().for_each(|host| cluster.add_voter(host));
    redirect_readers(cluster, target)
}

/// Starts `first` and two empty hosts together. Each opens the map after a delay of its own.
fn add_empty_hosts(cluster: &mut Cluster, first: HostId) -> Result<(), Failure> {
    for _ in 0..2 {
        let host = cluster.spawn(Role::Voter, true);
        cluster.add_voter(host);
    }
    let founders = cluster.rng.chance(500_000).then_some(2);
    let hosts = cluster.voters.clone();
    for host in &hosts {
        let prompt = *host != first && cluster.rng.chance(700_000);
        let delay = millis(&mut cluster.rng, 0, if prompt { 500 } else { 15_000 });
        cluster.shared.lock().openings.insert(*host, Opening { delay, founders });
    }
    cluster.start(&hosts)
}
