//! Steps that start a cluster or change its members.

use mosaik_proto::{groups::ConsensusConfig, time::Instant};

use super::{cluster::Cluster, node::Role};
use crate::{failure::Failure, swarm::millis, world::Fault};

/// Starts three voters. Any of them, the only seed included, may be late or unreachable.
pub(super) fn bootstrap(cluster: &mut Cluster) -> Result<(), Failure> {
    cluster.voters = (0..3).map(|_| cluster.spawn(Role::Voter, true)).collect();
    if cluster.rng.chance(500_000) {
        cluster.add_reader();
    }
    let choices: &[usize] = if cluster.shared.lock().multicast { &[0, 1, 3] } else { &[1, 3] };
    let seeds = choices[cluster.rng.below(choices.len() as u64) as usize];
    cluster.set_seeds(&cluster.voters[..seeds]);
    let mut last = Instant::ZERO;
    for host in cluster.voters.clone() {
        let ms_max = if cluster.rng.chance(500_000) { 1_000 } else { 15_000 };
        let at = Instant::ZERO + millis(&mut cluster.rng, 0, ms_max);
        let repair = match cluster.rng.below(3) {
            0 => continue,
            // Without seeds, a partitioned node cannot know that there are others.
            1 if seeds > 0 => cluster.partition(&[host]),
            _ => {
                cluster.kill(host);
                Fault::Start(host)
            }
        };
        cluster.world.schedule(at, repair);
        last = last.max(at);
    }
    cluster.world.run_until(last)?;
    cluster.settle()?;
    cluster.verify().map(drop)
}

pub(super) fn replace(cluster: &mut Cluster) -> Result<(), Failure> {
    for old in cluster.voters.clone() {
        if cluster.rng.below(4) == 0 {
            cluster.retire(old)?
        } else {
            cluster.stop(old)?
        }
        cluster.voters.retain(|host| *host != old);
        let ms_max = if cluster.rng.chance(500_000) { 100 } else { 8_000 };
        cluster.idle(0, ms_max)?;
        let new = if cluster.rng.chance(500_000) {
            cluster.world.reinstall(old);
            old
        } else {
            cluster.spawn(Role::Voter, true)
        };
        cluster.add_voter(new);
        cluster.start(&[new])?;
        cluster.settle()?;
        cluster.verify()?;
    }
    Ok(())
}

pub(super) fn scale_down(cluster: &mut Cluster) -> Result<(), Failure> {
    cluster.resize(2)?;
    if cluster.rng.chance(500_000) {
        // One of two voters gives up its vote without being asked to.
        let host = cluster.take_voter();
        cluster.shut_down(host)?;
    }
    cluster.resize(1)?;
    visitors(cluster)?;
    let last = cluster.voters[0];
    cluster.stop(last)?;
    cluster.start(&[last])
}

pub(super) fn visitors(cluster: &mut Cluster) -> Result<(), Failure> {
    for _ in 0..3 {
        let role = if cluster.rng.chance(500_000) { Role::Voter } else { Role::NonVoting };
        let (durable, alone) = (cluster.rng.chance(500_000), cluster.voters.len() == 1);
        let visitor = cluster.spawn(role, durable);
        cluster.start(&[visitor])?;
        cluster.write(&[visitor])?;
        let ms_max = if cluster.rng.chance(500_000) { 20 } else { 3_000 };
        cluster.idle(0, ms_max)?;
        // GRP-62: with two founders, a sole voter also promotes a visitor without a disk.
        let promoted = durable || cluster.node(cluster.voters[0]).founders.is_some();
        if role == Role::Voter && promoted && alone {
            // Killing one of two voters loses the quorum.
            cluster.shut_down(visitor)?;
        } else {
            cluster.stop(visitor)?;
        }
        cluster.verify()?;
        if role == Role::Voter && !alone {
            cluster.wait_for(ConsensusConfig::default().dead_voter_timeout)?;
        }
        cluster.settle()?;
    }
    Ok(())
}

pub(super) fn remove_member(cluster: &mut Cluster) -> Result<(), Failure> {
    let dead = cluster.take_voter();
    let peer = cluster.peer(dead);
    cluster.stop(dead)?;
    cluster.until("the voter to be reported missing", |cluster| {
        let mut statuses = cluster.voters.iter().filter_map(|host| cluster.status(*host));
        statuses.all(|status| status.online && !status.bonds.contains(&peer))
    })?;
    let node = cluster.node(cluster.voters[0]);
    cluster.call("remove_member", async move { node.admin.remove_member(peer).await })
}
