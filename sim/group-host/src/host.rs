//! The duties of a driver that concern the whole node: its record, and its data directory.

use std::{collections::VecDeque, mem::take};

use mosaik_proto::{
    discovery::{Abilities, Draft, StoredGroup},
    groups::{
        DeletionClaim, DeletionInput, DeletionOutput, GroupConfig, GroupKey, NodeInput, NodeOutput,
        Output, Tombstone,
    },
    ids::{GroupId, PeerId},
    internal::{
        abilities,
        known_data::{self, KnownStore},
    },
    raft::Lineage,
    rng::Rng,
    time::Instant,
};

use crate::{Effect, Machine, Member, disk::Disk, listing};

/// The driver of one node's groups. It outlives the node's processes, as its disks do.
#[derive(Debug)]
pub struct GroupHost<M> {
    /// What the driver supports. Without `KNOWN_DATA`, it lists no stores, like a custom driver.
    pub abilities: Abilities,
    /// True if the node has a data directory even without a durable member.
    pub has_directory: bool,
    /// The members, including those that have left.
    pub members: Vec<Member<M>>,
    files: Files,
    is_directory_deleted: bool,
    /// The flags that this process has added to its record.
    flags: Abilities,
    departed: Vec<KnownStore>,
    effects: VecDeque<Effect>,
}

/// What a data directory holds beside the stores. These writes take no time, and never fail.
#[derive(Debug, Default)]
struct Files {
    known_stores: Vec<KnownStore>,
    tombstones: Vec<Tombstone>,
    floors: Vec<DeletionClaim>,
}

impl<M> Default for GroupHost<M> {
    fn default() -> Self {
        Self {
            abilities: abilities::BUILT_IN,
            has_directory: false,
            members: Vec::new(),
            files: Files::default(),
            is_directory_deleted: false,
            flags: Abilities::NONE,
            departed: Vec::new(),
            effects: VecDeque::new(),
        }
    }
}

impl<M: Machine> GroupHost<M> {
    /// Adds a member that has not joined yet. It uses the disk if it is durable.
    pub fn add(&mut self, config: GroupConfig, disk: Disk, rng: Rng) {
        self.members.retain(|member| member.config.id != config.id);
        self.members.push(Member::new(config, disk, rng));
    }

    /// Starts a process, which reads the data directory. [`advertise`](Self::advertise) then gives its
    /// first record.
    pub fn start(&mut self) {
        if take(&mut self.is_directory_deleted) || !self.is_durable() {
            self.files = Files::default();
        }
        self.members.iter_mut().for_each(Member::scan);
        let Files { known_stores, tombstones, floors } = &self.files;
        // A network whose groups were all deleted still exists.
        let has_commands = self.members.iter().any(|member| member.listing.item.is_some())
            || !tombstones.is_empty();
        self.flags = if has_commands { abilities::HAS_COMMANDS } else { Abilities::NONE };
        self.departed.clear();
        self.effects.clear();
        if !(known_stores.is_empty() && tombstones.is_empty() && floors.is_empty()) {
            let saved = [
                NodeInput::IndexFloors(floors.clone()),
                NodeInput::Tombstones(tombstones.clone()),
                NodeInput::KnownStores(known_stores.clone()),
            ];
            self.effects.extend(saved.map(Effect::Node));
        }
    }

    /// Joins a group that was [added](Self::add), with an empty state machine.
    pub fn join(&mut self, now: Instant, group: GroupId) {
        if let Some(member) = self.member_mut(group) {
            member.join(now);
        }
    }

    /// Executes an output of a group. `lineage` only labels the [`Effect::Done`] of a job.
    pub fn output(
        &mut self,
        now: Instant,
        group: GroupId,
        lineage: Option<Lineage>,
        output: Output,
    ) {
        if let Output::Deletion(DeletionOutput::Deleted { tombstone, .. }) = &output {
            self.files.store_tombstone(**tombstone);
        }
        if let Some(member) = self.member_mut(group) {
            member.output(now, lineage, output);
        }
    }

    /// Executes an output of all groups.
    pub fn node_output(&mut self, output: NodeOutput) {
        match output {
            NodeOutput::HasCommands => self.set_flag(abilities::HAS_COMMANDS),
            NodeOutput::Founded => self.set_flag(abilities::FOUNDED),
            NodeOutput::DepartedStores(stores) => {
                self.departed = stores;
                self.effects.push_back(Effect::Record);
            }
            NodeOutput::KnownStores(stores) => self.files.known_stores = stores,
            NodeOutput::IndexFloors(floors) => {
                floors.into_iter().for_each(|floor| self.files.store_floor(floor));
            }
            NodeOutput::DeletionClaims { peer, claims } => self.pass_claims(peer, &claims),
            // Only the state machines of collections have locks.
            NodeOutput::DeletedLeases(_) => {}
            // The harness knows which processes run, and what a search finds.
            NodeOutput::CheckProcess { .. }
            | NodeOutput::RepeatSearch
            | NodeOutput::ConfirmSeeds => {}
        }
    }

    /// Ends a step of the core.
    pub fn end_step(&mut self, now: Instant) {
        self.members.iter_mut().for_each(|member| member.end_step(now));
    }

    /// Does the work that is due, up to the next effect.
    pub fn poll(&mut self, now: Instant) -> Option<Effect> {
        let own = self.effects.pop_front();
        own.or_else(|| self.members.iter_mut().find_map(|member| member.poll(now)))
    }

    /// Ends the process gracefully, which completes its writes.
    pub fn stop(&mut self) {
        self.members.iter_mut().for_each(|member| member.end(Disk::close));
    }

    /// Kills the process, which loses some of its unsynced writes.
    pub fn crash(&mut self) {
        self.effects.clear();
        self.members.iter_mut().for_each(|member| member.end(Disk::crash));
    }

    /// Deletes the data directory. A running process is unaffected; the next one finds nothing.
    pub fn delete_directory(&mut self) {
        self.is_directory_deleted = true;
        self.members.iter_mut().for_each(|member| member.disk.delete());
    }

    /// Returns the time at which [`poll`](Self::poll) has more to do.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.members.iter().filter_map(Member::deadline).min()
    }

    /// Returns the member of a group, which may have left.
    #[must_use]
    pub fn member(&self, group: GroupId) -> Option<&Member<M>> {
        self.members.iter().find(|member| member.config.id == group)
    }

    /// Like [`member`](Self::member), to change it.
    pub fn member_mut(&mut self, group: GroupId) -> Option<&mut Member<M>> {
        self.members.iter_mut().find(|member| member.config.id == group)
    }

    /// Writes the node's abilities, groups and stores into its record.
    pub fn advertise(&self, draft: &mut Draft<'_>) {
        for Member { config, is_listed, .. } in &self.members {
            let ids = [config.id].into_iter().chain(config.alias);
            if *is_listed {
                ids.for_each(|id| draft.add_group(id));
                draft.set_group_key(&config.id, Some(GroupKey::new(config.secret).trace()));
            } else {
                ids.for_each(|id| draft.remove_group(&id));
            }
        }
        draft.set_abilities(self.abilities);
        let reports_data = self.abilities.has(abilities::KNOWN_DATA);
        if reports_data {
            known_data::set_flag(draft, self.flags);
            if self.is_durable() {
                known_data::set_flag(draft, abilities::DATA_DIR);
            }
        }
        let members = || self.members.iter().filter(|_| reports_data);
        let zone = members().any(|member| member.is_outside_zone).then_some(StoredGroup::InZone);
        draft.set_stored_groups(members().filter_map(|member| member.listing.item).chain(zone));
        let mut tags: Vec<_> = members().filter_map(|member| member.listing.tag).collect();
        tags.sort_unstable();
        tags.dedup();
        known_data::set_kept_stores(draft, &tags);
        known_data::set_departed_stores(draft, if reports_data { &self.departed } else { &[] });
    }

    fn is_durable(&self) -> bool {
        self.has_directory || self.members.iter().any(|member| member.config.durable)
    }

    fn set_flag(&mut self, flag: Abilities) {
        self.flags = self.flags.and(flag);
        self.effects.push_back(Effect::Record);
    }

    /// GRP-118. The built-in driver also checks the stores that are closed.
    fn pass_claims(&mut self, peer: PeerId, claims: &[DeletionClaim]) {
        for member in self.members.iter().filter(|member| member.is_listed) {
            let tag = DeletionClaim::tag_of(&listing::key(&member.config));
            for claim in claims.iter().filter(|claim| claim.tag() == tag) {
                let input = DeletionInput::Claim(peer, *claim).into();
                self.effects.push_back(Effect::Input(member.config.id, input));
            }
        }
    }
}

impl Files {
    fn store_tombstone(&mut self, tombstone: Tombstone) {
        self.store_floor(tombstone.claim());
        if self.tombstones.iter().all(|old| old.claim().id() != tombstone.claim().id()) {
            self.tombstones.push(tombstone);
        }
    }

    fn store_floor(&mut self, floor: DeletionClaim) {
        self.floors.retain(|old| old.id() != floor.id());
        self.floors.push(floor);
    }
}
