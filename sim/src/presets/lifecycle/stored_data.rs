//! Steps in which one host has the data and two start empty.

use super::{
    member::{Opening, Role},
    recovery::{await_stop, redirect_readers, restore_backup, yield_to},
    site::Site,
};
use crate::{failure::Failure, net::HostId, swarm::millis};

pub(super) fn grow(site: &mut Site) -> Result<(), Failure> {
    site.resize(1)?;
    site.verify()?;
    let first = site.voters[0];
    site.stop(first)?;
    site.idle(0, 8_000)?;
    add_empty_hosts(site, first)
}

pub(super) fn restore_late(site: &mut Site) -> Result<(), Failure> {
    let target = restore_backup(site)?;
    add_empty_hosts(site, target)?;
    site.write(&[target])?;
    redirect_readers(site, target)
}

pub(super) fn restore_apart(site: &mut Site) -> Result<(), Failure> {
    let target = restore_backup(site)?;
    // These have no clients, so that the ledger holds no write which is going to be discarded.
    let others = [(); 2].map(|()| site.spawn(Role::Foreign, true));
    let heal = site.partition(&others);
    // They would wait for the restored host if it were among their seeds (DISC-56).
    site.set_seeds(&others);
    site.start(&others)?;
    site.set_seeds(&[target, others[0], others[1]]);
    site.start(&[target])?;
    let member = site.member(others[0]);
    site.call("a write of the empty hosts", async move { member.writer().insert(0, 0).await })?;
    site.until("the second cluster", |site| site.is_healthy(&others, &[]))?;

    site.inject(heal);
    let lineage = site.status(target).and_then(|status| status.lineage);
    let lineage = lineage.ok_or_else(|| site.stalled("no lineage"))?;
    await_stop(site, &others, lineage)?;
    yield_to(site, &others, lineage)?;
    redirect_readers(site, target)
}

/// Starts `first` and two empty hosts together. Each opens the map after a delay of its own.
fn add_empty_hosts(site: &mut Site, first: HostId) -> Result<(), Failure> {
    for _ in 0..2 {
        let host = site.spawn(Role::Voter, true);
        site.add_voter(host);
    }
    let founders = site.rng.chance(500_000).then_some(2);
    let hosts = site.voters.clone();
    for host in &hosts {
        let prompt = *host != first && site.rng.chance(700_000);
        let delay = millis(&mut site.rng, 0, if prompt { 500 } else { 15_000 });
        site.shared.lock().openings.insert(*host, Opening { delay, founders });
    }
    site.start(&hosts)
}
