//! Steps that restore storage, lose the quorum or resolve a split brain.

use futures_util::future::try_join_all;
use mosaik_driver::backup::{self, RestoreOptions};
use mosaik_proto::groups::Blocked;

use super::{cluster::Cluster, node::Role};
use crate::{
    executor::World, failure::Failure, net::HostId, presets::collections::DATA_DIR, world::Fault,
};

pub(super) fn newcomers(cluster: &mut Cluster) -> Result<(), Failure> {
    let count = 1 + cluster.rng.below(3);
    let others: Vec<_> = (0..count).map(|_| cluster.spawn(Role::Foreign, true)).collect();
    cluster.set_seeds(&others);
    cluster.start(&others)?;
    cluster.set_seeds(&cluster.voters);
    let node = cluster.node(others[0]);
    // The number of writes must not decide which cluster continues.
    let writes = cluster.shared.ledger().acknowledged() as u64 + 100;
    let writes = try_join_all((0..writes).map(|value| node.writer().insert(0, value)));
    cluster.call("a write of the newcomers", writes)?;
    cluster.until("the second cluster", |cluster| cluster.is_healthy(&others, &[]))?;

    let first = cluster.voters[0];
    let lineage = cluster.status(first).and_then(|status| status.lineage);
    let lineage = lineage.ok_or_else(|| cluster.stalled("no lineage"))?;
    let endpoint = cluster.world.host(first).endpoint();
    cluster.call("a dial", async move { node.network.discovery().sync_with(endpoint).await })?;
    cluster.until("the newcomers to stop", |cluster| {
        let blocked = |host: &HostId| cluster.status(*host)?.blocked.clone();
        others.iter().all(|host| blocked(host) == Some(Blocked::Stopped(lineage)))
    })?;
    cluster.verify()?;

    // Six writers would exceed the default number of voters.
    if count == 3 || cluster.rng.chance(500_000) {
        return others.into_iter().try_for_each(|host| cluster.stop(host));
    }
    let node = cluster.node(cluster.roles(&others)?.0);
    cluster.discarded = Some(node.writer().version());
    cluster.call("yield_to", async move { node.admin.yield_to(lineage).await })?;
    others.into_iter().for_each(|host| cluster.add_voter(host));
    Ok(())
}

pub(super) fn hot_copy(cluster: &mut Cluster) -> Result<(), Failure> {
    let follower = cluster.roles(&cluster.voters)?.1[0];
    let copy = cluster.world.volume(follower).snapshot();
    cluster.idle(500, 10_000)?;
    cluster.stop(follower)?;
    cluster.idle(0, 8_000)?;
    cluster.world.volume(follower).restore(&copy);
    cluster.start(&[follower])
}

pub(super) fn restore(cluster: &mut Cluster) -> Result<(), Failure> {
    if cluster.readers.is_empty() {
        cluster.add_reader();
    }
    let count = if cluster.rng.chance(500_000) { 1 } else { 3 };
    cluster.resize(count)?;
    let voters = cluster.voters.clone();
    voters.iter().try_for_each(|host| cluster.stop(*host))?;
    let copies: Vec<_> = voters.iter().map(|host| cluster.world.volume(*host).snapshot()).collect();
    let backup = cluster.shared.ledger();

    cluster.start(&voters)?;
    cluster.settle()?;
    cluster.idle(0, 5_000)?;
    cluster.verify()?;
    voters.iter().try_for_each(|host| cluster.stop(*host))?;

    cluster.idle(0, 8_000)?;
    voters.iter().zip(copies).for_each(|(host, copy)| cluster.world.volume(*host).restore(&copy));
    cluster.shared.lock().ledger.roll_back(&backup);
    cluster.start(&voters)?;
    // A reader notices killed writers only when its connections time out.
    cluster.idle(8_000, 8_000)
}

pub(super) fn backup(cluster: &mut Cluster) -> Result<(), Failure> {
    if cluster.readers.is_empty() {
        cluster.add_reader();
    }
    let target = restore_backup(cluster)?;
    cluster.start(&[target])?;
    cluster.write(&[target])?;
    if Some(cluster.node(target).writer().version()) <= cluster.discarded {
        return Err(Failure::safety("versions went backwards"));
    }
    redirect_readers(cluster, target)
}

/// Takes a backup, loses all voters, and restores the backup on a new host, which it returns.
pub(super) fn restore_backup(cluster: &mut Cluster) -> Result<HostId, Failure> {
    let (source, saved) = (cluster.voters[0], cluster.shared.ledger());
    cluster.idle(1_000, 1_000)?;
    let copy = cluster.world.volume(source).snapshot();
    cluster.idle(0, 5_000)?;
    cluster.discarded = Some(cluster.node(source).writer().version());
    std::mem::take(&mut cluster.voters).into_iter().try_for_each(|host| cluster.stop(host))?;
    cluster.idle(0, 8_000)?;

    cluster.world.volume(source).restore(&copy);
    let target = cluster.spawn(Role::Voter, true);
    copy_by_backup(&mut cluster.world, source, target)?;
    cluster.shared.lock().ledger = saved;
    cluster.add_voter(target);
    Ok(target)
}

/// Backs up a stopped host, and restores the file on a host whose program has yet to run.
fn copy_by_backup(world: &mut World, source: HostId, target: HostId) -> Result<(), Failure> {
    const FILE: &str = "/backup/map";
    world.kill(target);
    let save = async { backup::save(DATA_DIR, FILE, |_| {}) };
    world.run_on(source, save)?.map_err(Failure::safety)?;
    let bytes = world.volume(source).read(FILE).map_err(Failure::safety)?;
    world.volume(target).write(FILE, bytes).map_err(Failure::safety)?;
    let options = RestoreOptions::default().with_peer(world.host(target).peer_id());
    let restore = async move { backup::restore(FILE, DATA_DIR, &options, |_| {}) };
    world.run_on(target, restore)?.map_err(Failure::safety)?;
    world.inject(Fault::Start(target));
    Ok(())
}

/// Introduces `target` to the readers, whose seeds are gone.
pub(super) fn redirect_readers(cluster: &mut Cluster, target: HostId) -> Result<(), Failure> {
    for reader in cluster.readers.clone() {
        let (reader, endpoint) = (cluster.node(reader), cluster.world.host(target).endpoint());
        cluster
            .call("a dial", async move { reader.network.discovery().sync_with(endpoint).await })?;
    }
    Ok(())
}

pub(super) fn restart_alone(cluster: &mut Cluster) -> Result<(), Failure> {
    // The commit point is stored lazily, so only older writes must be readable.
    let ledger = cluster.shared.ledger();
    cluster.idle(3_000, 5_000)?;
    let mut voters = cluster.voters.clone();
    voters.iter().try_for_each(|host| cluster.stop(*host))?;
    cluster.rng.shuffle(&mut voters);
    cluster.start(&voters[..1])?;
    cluster.idle(1_000, 10_000)?;
    ledger.check(voters[0], &cluster.node(voters[0]).keys())?;
    cluster.start(&voters)
}

pub(super) fn recover(cluster: &mut Cluster) -> Result<(), Failure> {
    let replicated = cluster.shared.ledger();
    cluster.verify()?;
    let lost = [cluster.take_voter(), cluster.take_voter()];
    // In half of the runs, the lost voters have writes that the survivor lacks.
    let side = [&cluster.voters[..], &cluster.readers].concat();
    let heal = cluster.rng.chance(500_000).then(|| cluster.partition(&side));
    cluster.write(&lost)?;
    cluster.discarded = Some(cluster.node(lost[0]).writer().version());
    lost.into_iter().for_each(|host| cluster.kill(host));
    heal.into_iter().for_each(|heal| cluster.world.inject(heal));
    cluster.idle(8_000, 15_000)?;
    let survivor = cluster.voters[0];
    let keys = cluster.node(survivor).keys();
    replicated.check(survivor, &keys)?;
    cluster.shared.lock().ledger.limit_to(&keys);
    if cluster.rng.chance(500_000) {
        cluster.stop(survivor)?;
        cluster.start(&[survivor])?;
        cluster.idle(3_000, 8_000)?;
    }
    let (node, gone) = (cluster.node(survivor), lost.map(|host| cluster.peer(host)));
    cluster.call("recover", async move { node.admin.recover(gone).await })
}
