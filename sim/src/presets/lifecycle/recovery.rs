//! Steps that restore storage, lose the quorum or resolve a split brain.

use futures_util::future::try_join_all;
use mosaik_driver::backup::{self, RestoreOptions};
use mosaik_proto::{groups::Blocked, raft::Lineage};

use super::{member::Role, site::Site};
use crate::{cluster::DATA_DIR, executor::World, failure::Failure, net::HostId, world::Fault};

pub(super) fn newcomers(site: &mut Site) -> Result<(), Failure> {
    let count = 1 + site.rng.below(3);
    let others: Vec<_> = (0..count).map(|_| site.spawn(Role::Foreign, true)).collect();
    site.set_seeds(&others);
    site.start(&others)?;
    site.set_seeds(&site.voters);
    // The number of writes must not decide which cluster continues.
    let count_of_writes = site.cluster.report().acknowledged as u64 + 100;
    let member = site.member(others[0]);
    let writes = try_join_all((0..count_of_writes).map(|value| member.writer().insert(0, value)));
    site.call("a write of the newcomers", writes)?;
    drop(member);
    site.until("the second cluster", |site| site.is_healthy(&others, &[]))?;

    let first = site.voters[0];
    let lineage = site.status(first).and_then(|status| status.lineage);
    let lineage = lineage.ok_or_else(|| site.stalled("no lineage"))?;
    site.dial(others[0], first)?;
    await_stop(site, &others, lineage)?;
    site.verify()?;

    // Six writers would exceed the default number of voters.
    if count == 3 || site.rng.chance(500_000) {
        return others.into_iter().try_for_each(|host| site.stop(host));
    }
    site.discarded = Some(site.member(site.roles(&others)?.0).writer().version());
    yield_to(site, &others, lineage)
}

/// Waits until a second cluster has stopped because it has met `lineage`.
pub(super) fn await_stop(
    site: &mut Site,
    hosts: &[HostId],
    lineage: Lineage,
) -> Result<(), Failure> {
    site.until("the second cluster to stop", |site| {
        let blocked = |host: &HostId| site.status(*host)?.blocked.clone();
        hosts.iter().all(|host| blocked(host) == Some(Blocked::Stopped(lineage)))
    })
}

/// Has a second cluster discard its data, and counts its hosts as voters.
pub(super) fn yield_to(site: &mut Site, hosts: &[HostId], lineage: Lineage) -> Result<(), Failure> {
    let member = site.member(site.roles(hosts)?.0);
    site.call("yield_to", member.admin.yield_to(lineage))?;
    for host in hosts {
        site.add_voter(*host);
    }
    Ok(())
}

pub(super) fn hot_copy(site: &mut Site) -> Result<(), Failure> {
    let follower = site.roles(&site.voters)?.1[0];
    let copy = site.cluster.world().volume(follower).snapshot();
    site.idle(500, 10_000)?;
    site.stop(follower)?;
    site.idle(0, 8_000)?;
    site.cluster.world().volume(follower).restore(&copy);
    site.start(&[follower])
}

pub(super) fn restore(site: &mut Site) -> Result<(), Failure> {
    if site.readers.is_empty() {
        site.add_reader();
    }
    let count = if site.rng.chance(500_000) { 1 } else { 3 };
    site.resize(count)?;
    let voters = site.voters.clone();
    voters.iter().try_for_each(|host| site.stop(*host))?;
    let copies: Vec<_> =
        voters.iter().map(|host| site.cluster.world().volume(*host).snapshot()).collect();
    let backup = site.cluster.moment();

    site.start(&voters)?;
    site.settle()?;
    site.idle(0, 5_000)?;
    site.verify()?;
    voters.iter().try_for_each(|host| site.stop(*host))?;

    site.idle(0, 8_000)?;
    voters
        .iter()
        .zip(copies)
        .for_each(|(host, copy)| site.cluster.world().volume(*host).restore(&copy));
    site.cluster.note_restore(backup, backup);
    site.start(&voters)?;
    // A reader notices killed writers only when its connections time out.
    site.idle(8_000, 8_000)
}

pub(super) fn backup(site: &mut Site) -> Result<(), Failure> {
    if site.readers.is_empty() {
        site.add_reader();
    }
    let target = restore_backup(site)?;
    site.start(&[target])?;
    site.write(&[target])?;
    if Some(site.member(target).writer().version()) <= site.discarded {
        return Err(Failure::safety("versions went backwards"));
    }
    redirect_readers(site, target)
}

/// Takes a backup, loses all voters, and restores the backup on a new host, which it returns.
pub(super) fn restore_backup(site: &mut Site) -> Result<HostId, Failure> {
    let source = site.voters[0];
    let saved = site.cluster.moment();
    site.idle(1_000, 1_000)?;
    let copy = site.cluster.world().volume(source).snapshot();
    let copied = site.cluster.moment();
    site.idle(0, 5_000)?;
    site.discarded = Some(site.member(source).writer().version());
    std::mem::take(&mut site.voters).into_iter().try_for_each(|host| site.stop(host))?;
    site.idle(0, 8_000)?;

    site.cluster.world().volume(source).restore(&copy);
    let target = site.spawn(Role::Voter, true);
    copy_by_backup(site.cluster.world(), source, target)?;
    site.cluster.note_restore(saved, copied);
    site.add_voter(target);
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
pub(super) fn redirect_readers(site: &mut Site, target: HostId) -> Result<(), Failure> {
    site.readers.clone().into_iter().try_for_each(|reader| site.dial(reader, target))
}

pub(super) fn restart_alone(site: &mut Site) -> Result<(), Failure> {
    // The commit point is stored lazily, so only older writes must be readable.
    let since = site.cluster.moment();
    site.idle(3_000, 5_000)?;
    let mut voters = site.voters.clone();
    voters.iter().try_for_each(|host| site.stop(*host))?;
    site.rng.shuffle(&mut voters);
    site.start(&voters[..1])?;
    site.idle(1_000, 10_000)?;
    site.cluster.check_items(voters[0], since, &site.member(voters[0]).keys())?;
    site.start(&voters)
}

pub(super) fn recover(site: &mut Site) -> Result<(), Failure> {
    let replicated = site.cluster.moment();
    site.verify()?;
    let lost = [site.take_voter(), site.take_voter()];
    // In half of the runs, the lost voters have writes that the survivor lacks.
    let side = [&site.voters[..], &site.readers].concat();
    let heal = site.rng.chance(500_000).then(|| site.partition(&side));
    site.write(&lost)?;
    site.discarded = Some(site.member(lost[0]).writer().version());
    lost.into_iter().for_each(|host| site.cluster.crash(host));
    heal.into_iter().for_each(|heal| site.inject(heal));
    site.idle(8_000, 15_000)?;
    let survivor = site.voters[0];
    let keys = site.member(survivor).keys();
    site.cluster.check_items(survivor, replicated, &keys)?;
    site.cluster.note_recovery(&keys);
    if site.rng.chance(500_000) {
        site.stop(survivor)?;
        site.start(&[survivor])?;
        site.idle(3_000, 8_000)?;
    }
    let member = site.member(survivor);
    let gone = lost.map(|host| site.peer(host));
    site.call("recover", member.admin.recover(gone))
}
