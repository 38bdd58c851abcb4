//! Steps that start a cluster or change its members.

use mosaik_proto::{groups::ConsensusConfig, time::Instant};

use super::{member::Role, site::Site};
use crate::{failure::Failure, swarm::millis, world::Fault};

/// Starts three voters. Any of them, the only seed included, may be late or unreachable.
pub(super) fn bootstrap(site: &mut Site) -> Result<(), Failure> {
    site.voters = (0..3).map(|_| site.spawn(Role::Voter, true)).collect();
    if site.rng.chance(500_000) {
        site.add_reader();
    }
    let choices: &[usize] = if site.shared.lock().multicast { &[0, 1, 3] } else { &[1, 3] };
    let seeds = choices[site.rng.below(choices.len() as u64) as usize];
    site.set_seeds(&site.voters[..seeds]);
    let mut last = Instant::ZERO;
    for host in site.voters.clone() {
        let ms_max = if site.rng.chance(500_000) { 1_000 } else { 15_000 };
        let at = Instant::ZERO + millis(&mut site.rng, 0, ms_max);
        let repair = match site.rng.below(3) {
            0 => continue,
            // Without seeds, a partitioned node cannot know that there are others.
            1 if seeds > 0 => site.partition(&[host]),
            _ => {
                site.cluster.crash(host);
                Fault::Start(host)
            }
        };
        site.cluster.world().schedule(at, repair);
        last = last.max(at);
    }
    site.cluster.run_until(last)?;
    site.settle()?;
    site.verify()
}

pub(super) fn replace(site: &mut Site) -> Result<(), Failure> {
    for old in site.voters.clone() {
        if site.rng.below(4) == 0 {
            site.retire(old)?
        } else {
            site.stop(old)?
        }
        site.voters.retain(|host| *host != old);
        let ms_max = if site.rng.chance(500_000) { 100 } else { 8_000 };
        site.idle(0, ms_max)?;
        let new = if site.rng.chance(500_000) {
            site.cluster.world().reinstall(old);
            old
        } else {
            site.spawn(Role::Voter, true)
        };
        site.add_voter(new);
        site.start(&[new])?;
        site.settle()?;
        site.verify()?;
    }
    Ok(())
}

pub(super) fn scale_down(site: &mut Site) -> Result<(), Failure> {
    site.resize(2)?;
    if site.rng.chance(500_000) {
        // One of two voters gives up its vote without being asked to.
        let host = site.take_voter();
        site.shut_down(host)?;
    }
    site.resize(1)?;
    visitors(site)?;
    let last = site.voters[0];
    site.stop(last)?;
    site.start(&[last])
}

pub(super) fn visitors(site: &mut Site) -> Result<(), Failure> {
    for _ in 0..3 {
        let role = if site.rng.chance(500_000) { Role::Voter } else { Role::NonVoting };
        let (durable, alone) = (site.rng.chance(500_000), site.voters.len() == 1);
        let visitor = site.spawn(role, durable);
        site.start(&[visitor])?;
        site.write(&[visitor])?;
        let ms_max = if site.rng.chance(500_000) { 20 } else { 3_000 };
        site.idle(0, ms_max)?;
        // GRP-62: with two founders, a sole voter also promotes a visitor without a disk.
        let promoted = durable || site.member(site.voters[0]).founders.is_some();
        if role == Role::Voter && promoted && alone {
            // Killing one of two voters loses the quorum.
            site.shut_down(visitor)?;
        } else {
            site.stop(visitor)?;
        }
        site.verify()?;
        if role == Role::Voter && !alone {
            site.wait_for(ConsensusConfig::default().dead_voter_timeout)?;
        }
        site.settle()?;
    }
    Ok(())
}

pub(super) fn remove_member(site: &mut Site) -> Result<(), Failure> {
    let dead = site.take_voter();
    let peer = site.peer(dead);
    site.stop(dead)?;
    site.until("the voter to be reported missing", |site| {
        let mut statuses = site.voters.iter().filter_map(|host| site.status(*host));
        statuses.all(|status| status.online && !status.bonds.contains(&peer))
    })?;
    let member = site.member(site.voters[0]);
    site.call("remove_member", member.admin.remove_member(peer))
}
