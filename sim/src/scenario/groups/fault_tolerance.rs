//! Decides which faults a group can tolerate. Larger faults are allowed to lose data, so injecting
//! them would test nothing.

use mosaik_proto::{
    groups::Blocked,
    ids::GroupId,
    raft::{Lineage, ReplicaId, Role},
};

use crate::{net::HostId, world::World};

/// Returns true if the group can tolerate losing a host's state: it has a leader, and every lineage
/// keeps a majority without this host.
pub(super) fn may_lose(world: &World, group: GroupId, host: HostId) -> bool {
    let mut all = world.hosts().filter_map(|host| world.group_status(host, group));
    all.any(|status| status.role == Role::Leader)
        && world.checkers().groups.histories().all(|history| keeps(world, group, host, history))
}

/// Returns true if a majority of a lineage's voters is intact without `host`.
fn keeps(
    world: &World,
    group: GroupId,
    host: HostId,
    (lineage, voters): (Lineage, &[ReplicaId]),
) -> bool {
    let has = |id: &&ReplicaId| holds(world, group, **id, lineage);
    let well: Vec<&ReplicaId> = voters.iter().filter(has).collect();
    // A lineage without intact voters is already lost. One that only ever had a single in-memory
    // voter is allowed to be lost.
    let checkers = &world.checkers().groups;
    let counts = checkers.had_second_voter(lineage) || checkers.has_disk(lineage);
    if well.is_empty() || !counts {
        return true;
    }
    let peer = world.peer(host);
    let others: Vec<&ReplicaId> = well.into_iter().filter(|id| id.peer != peer).collect();
    // Until a promotion has reached another member, the leader that lists it is the only voter.
    others.len() * 2 >= voters.len() + voters.len() % 2
        && !others.iter().all(|id| awaits_promotion(world, group, **id))
}

/// Returns true if a replica is running, and its own log does not list it as a voter.
fn awaits_promotion(world: &World, group: GroupId, replica: ReplicaId) -> bool {
    let mut statuses = world.hosts().filter_map(|host| world.group_status(host, group));
    statuses.any(|it| {
        it.replica == Some(replica) && it.voters.iter().all(|voter| voter.replica != replica)
    })
}

/// Returns true if a replica is intact, according to its status or, if it is stopped, its store. An
/// in-memory replica that was asked to leave counts as lost, even while it is paused.
fn holds(world: &World, group: GroupId, replica: ReplicaId, lineage: Lineage) -> bool {
    let there = Some((replica.id, lineage));
    world.hosts().filter(|host| world.peer(*host) == replica.peer).any(|host| {
        // A store that was rolled back has forgotten what the others rely on, whatever it says.
        if world.is_rolled_back(host, group, replica.id) {
            return false;
        }
        match world.group_status(host, group) {
            Some(status) => {
                let asked = !world.is_member(host, group) || world.is_ending(host);
                let leaves = asked || status.blocked == Some(Blocked::Leaving);
                let goes = leaves && !world.has_store(host, group);
                !goes && status.replica.map(|replica| replica.id).zip(status.lineage) == there
            }
            None => world.group_stored(host, group) == there,
        }
    })
}

/// Returns true if a host's store may be rolled back to its copy without permitted data loss.
///
/// The group must tolerate losing the store, and every other member must have recorded a higher
/// boot number than the copy will use, so that it detects the rollback before counting the vote
/// (GRP-18). That excludes copies from the current and the previous boot: members that have
/// restarted since know the boot number, but cannot tell the processes apart.
pub(super) fn may_roll_back(world: &World, group: GroupId, host: HostId) -> bool {
    let replica = world.group_status(host, group).and_then(|status| status.replica);
    let (Some(replica), Some(copy)) = (replica, world.group_copy(host, group)) else {
        return false;
    };
    let again = copy.boot() + 1;
    // Start numbers that are only in memory may be forgotten before they are needed.
    let knows = |other: HostId| {
        let store = world.group_store(other, group);
        store.and_then(|store| store.seen(&replica)).is_some_and(|seen| seen > again)
    };
    // During joint consensus each voter set needs a majority, so their union is not enough.
    let is_changing = |(_, voters): (Lineage, &[ReplicaId])| {
        voters.iter().any(|one| voters.iter().any(|two| one != two && one.peer == two.peer))
    };
    // A sole voter needs no other votes, so its rollback would go undetected.
    copy.storage_id() == replica.id
        && !copy.votes_alone()
        && !world.checkers().groups.histories().any(is_changing)
        && world.hosts().filter(|other| *other != host).all(knows)
        && may_lose(world, group, host)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use mosaik_proto::{Digest, groups::GroupConfig};

    use super::{super::group, *};
    use crate::{
        host::{GroupSpec, NodeSpec, Op},
        scenario::network,
        world::{Fault, Options},
    };

    const HOSTS: [HostId; 2] = [HostId(0), HostId(1)];

    /// Two voters in memory.
    fn pair() -> World {
        let mut world = World::new(1, Options::default());
        for host in HOSTS {
            let mut spec = NodeSpec::new(network());
            spec.bootstrap = HOSTS.into_iter().filter(|other| *other != host).collect();
            let host = world.add_node(spec);
            let mut part = GroupSpec::new(GroupConfig::new(group(), Digest::hash(b"a secret")));
            part.clients = 0;
            world.add_group(host, part);
        }
        let settled = |world: &World| {
            let status = world.group_status(HostId(0), group());
            let voters = status.map_or(0, |status| status.voters.len());
            if voters == 2 { Ok(()) } else { Err(format!("{voters} voters")) }
        };
        world.run_for(Duration::from_secs(10)).unwrap();
        world.execute_command(HostId(0), group(), 0, Op::Put(1)).unwrap();
        world.run_until_holds(world.now() + Duration::from_secs(10), settled).unwrap();
        world
    }

    /// A paused member that was asked to leave counts as lost before it handles the request.
    #[test]
    fn a_frozen_node_that_was_asked_to_leave_counts_as_gone() {
        for fault in [Fault::Leave(HostId(0)), Fault::Shutdown(HostId(0))] {
            let mut world = pair();
            assert!(may_lose(&world, group(), HostId(1)), "the other voter is intact");
            world.inject(Fault::Freeze(HostId(0), Duration::from_secs(1)));
            assert!(may_lose(&world, group(), HostId(1)), "a paused voter is still intact");
            world.inject(fault);
            assert!(!may_lose(&world, group(), HostId(1)), "no intact voter would remain");
        }
    }
}
