//! A simulated operator who forces recovery after a permanent loss of quorum (GRP-17) and resolves
//! split brains (GRP-14).

use std::{cmp::Reverse, collections::BTreeSet};

use mosaik_proto::{
    groups::{Blocked, Input, Status},
    ids::{GroupId, PeerId},
    internal::sorted::{SortedMap, sort_by_key},
    raft::{Lineage, Role},
};

use crate::{net::HostId, world::World};

/// An operator, who looks at the status of all members from time to time and does what it calls for.
#[derive(Debug, Default)]
pub(super) struct Operator {
    /// The number of operator requests that may have discarded commands.
    pub(super) asked: u64,
    rounds: usize,
    /// The lineage chosen to survive a split brain.
    stays: Option<Lineage>,
    /// The lineages that were told to yield.
    go: BTreeSet<Lineage>,
    /// The lineages in which a recovery was forced.
    recovered: BTreeSet<Lineage>,
}

impl Operator {
    /// Returns true if the operator accepted data loss in this lineage.
    pub(super) fn gave_up(&self, lineage: Lineage) -> bool {
        self.go.contains(&lineage) || self.recovered.contains(&lineage)
    }

    /// Looks at all members once, and does what their status calls for.
    pub(super) fn round(&mut self, world: &mut World, group: GroupId) {
        self.recover(world, group);
        self.begin_without_history(world, group);
        self.end_conflicts(world, group);
        self.rounds += 1;
    }

    /// Forces the recovery of each lineage that lost its quorum (GRP-17). Each round asks one
    /// survivor, starting with the one that has the most up-to-date log.
    fn recover(&mut self, world: &mut World, group: GroupId) {
        let mut lost: SortedMap<Lineage, Vec<(HostId, Status, Vec<PeerId>)>> = SortedMap::new();
        for host in world.hosts() {
            let Some(status) = world.group_status(host, group) else { continue };
            let (Some(lineage), Some(Blocked::NeedsRecovery { lost: gone })) =
                (status.lineage, &status.blocked)
            else {
                continue;
            };
            lost.entry(lineage).or_default().push((host, status.clone(), gone.clone()));
        }
        for (lineage, mut survivors) in lost {
            if self.go.contains(&lineage) {
                // The history was given up while this voter was away.
                continue;
            }
            sort_by_key(&mut survivors, |(host, status, _)| (Reverse(status.log), *host));
            let at = self.rounds % survivors.len();
            let (host, _, gone) = survivors.swap_remove(at);
            let gone = gone.into_iter().collect();
            world.ask_group(host, group, |request| Input::Recover { request, gone });
            self.recovered.insert(lineage);
            self.asked += 1;
        }
    }

    /// If no member has a leader, forces recovery on the waiting member with the longest log.
    fn begin_without_history(&mut self, world: &mut World, group: GroupId) {
        let status = |host| world.group_status(host, group);
        if self.rounds == 0
            || world.hosts().any(|host| status(host).is_some_and(|s| s.leader.is_some()))
        {
            return;
        }
        let waits = |host: &HostId| match status(*host)?.blocked {
            Some(Blocked::HistoryAway { has, .. }) => {
                Some((has, Reverse(*host), status(*host)?.lineage))
            }
            _ => None,
        };
        let Some((_, Reverse(host), lineage)) = world.hosts().filter_map(|host| waits(&host)).max()
        else {
            return;
        };
        let gone =
            world.hosts().filter(|other| !world.is_running(*other)).map(|other| world.peer(other));
        let gone = gone.collect();
        world.ask_group(host, group, |request| Input::Recover { request, gone });
        self.recovered.extend(lineage);
        self.asked += 1;
    }

    /// Resolves a split brain by making all lineages yield to the one with the most acknowledged
    /// commands. Established lineages may not yield on their own (GRP-14).
    fn end_conflicts(&mut self, world: &mut World, group: GroupId) {
        if world.checkers().groups.conflicts().is_empty() {
            return;
        }
        let of = |world: &World, host| Some((host, world.group_status(host, group)?.lineage?));
        let members: Vec<_> = world.hosts().filter_map(|host| of(world, host)).collect();
        let leads = |host| world.group_status(host, group).is_some_and(|s| s.role == Role::Leader);
        let led = || members.iter().filter(|(host, _)| leads(*host)).map(|(_, lineage)| *lineage);
        let commands = |of: &Lineage| world.checkers().groups.in_force(*of).count();
        let named = self.stays.filter(|stays| led().any(|led| led == *stays));
        let Some(stays) = named.or_else(|| led().max_by_key(commands)) else { return };
        let others: Vec<_> = members.iter().filter(|(_, of)| *of != stays).copied().collect();
        for (host, lineage) in others {
            world.ask_group(host, group, |request| Input::Yield { request, to: stays });
            self.go.insert(lineage);
            self.asked += 1;
        }
        self.go.remove(&stays);
        self.stays = Some(stays);
    }
}
