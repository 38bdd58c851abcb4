//! Keeps track of the data that exists in the network, as the records of its nodes change.

use alloc::vec::Vec;

use super::{
    CoreOutput, Env, GroupsCore, NodeOutput, StorageOutput,
    context::{Cx, Search, Timer},
    known_stores::{Evidence, KnownStores},
    member::LocalMember,
};
use crate::{
    core::Outbox,
    discovery::{
        Abilities, Catalog,
        known_data::{KnownStore, StoreRole, StoreTag},
    },
    ids::PeerId,
    limits,
    time::UnixMillis,
};

impl GroupsCore {
    /// Notes that the record of a peer, or of this node, has changed or is gone.
    pub(super) fn note_data(&mut self, env: Env<'_>, node: PeerId, out: &mut Outbox<CoreOutput>) {
        if !self.context(env, out).reports_data() {
            return;
        }
        let is_own = node == self.me;
        let signed = if is_own { env.catalog.local() } else { env.catalog.signed(&node) };
        let entry = signed.map(|it| it.entry());
        // After the search, nothing else waits for the records that follow the first one.
        let is_late = !is_own && self.shared.search != Search::Running;
        let from = if is_late { env.now.mono + limits::STORED_GRACE } else { env.now.mono };
        self.shared.existing.on_record(node, entry, from);

        let cx = &mut self.context(env, out);
        let (stores, evidence) = cx.known_stores();
        let was_empty = stores.is_empty();
        let is_new = stores.on_record(node, entry, evidence);
        if !(was_empty && stores.is_empty()) {
            cx.review_known_stores();
        }
        if is_new {
            self.wake_blank_groups(env, out);
        }
    }

    /// GRP-169: takes the stores that the driver has saved. Their holders count as departed.
    pub(super) fn on_saved_stores(
        &mut self,
        env: Env<'_>,
        saved: Vec<KnownStore>,
        out: &mut Outbox<CoreOutput>,
    ) {
        if saved.is_empty() {
            return;
        }
        let cx = &mut self.context(env, out);
        let (stores, evidence) = cx.known_stores();
        for store in saved.iter().filter(|store| **store != KnownStore::FOUNDED) {
            stores.remember(*store, evidence);
        }
        cx.review_known_stores();
        // After the stores, so that no record vouches for the network without listing them.
        if saved.contains(&KnownStore::FOUNDED) {
            cx.on_founded();
        }
        cx.shared.reported_stores.saved = saved;
        self.wake_blank_groups(env, out);
    }

    pub(super) fn wake_blank_groups(&mut self, env: Env<'_>, out: &mut Outbox<CoreOutput>) {
        let blank = self.groups.iter().filter(|(_, group)| group.member.cluster.is_blank());
        for id in blank.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.with_group(env, id, out, |group, _| group.on_search());
        }
    }
}

impl Cx<'_> {
    /// GRP-168: forgets the obsolete stores of departed peers, and passes the others on.
    pub(super) fn review_known_stores(&mut self) {
        let (stores, evidence) = self.known_stores();
        stores.forget_obsolete(evidence);
        let mut listed = stores.all_missing();
        let passes_on = !listed.is_empty() && is_witness(evidence.catalog);
        listed.truncate(if passes_on { limits::LISTED_DEPARTED_STORES } else { 0 });
        if listed != self.shared.reported_stores.listed {
            self.shared.reported_stores.listed.clone_from(&listed);
            self.shared.reports.push(NodeOutput::DepartedStores(listed).into());
        }
        let has_disk =
            self.env.catalog.local().is_some_and(|it| it.abilities().has(Abilities::DATA_DIR));
        if has_disk && self.shared.timers.at(&Timer::SaveStores).is_none() {
            self.set_timer(Timer::SaveStores, Some(self.now() + limits::KNOWN_STORES_SAVE));
        }
    }

    /// DISC-82: advertises and saves that the network was founded.
    pub(super) fn on_founded(&mut self) {
        if self.reports_data() && !core::mem::replace(&mut self.shared.is_founded, true) {
            self.review_known_stores();
            self.shared.reports.push(NodeOutput::Founded.into());
        }
    }

    /// GRP-181: voids the claims on the groups with this tag, up to the one that was `listed` last. A floor
    /// does that on all nodes and across restarts, and makes the next lineage skip their indexes.
    pub(super) fn give_up_stores(&mut self, tag: [u8; 8], listed: UnixMillis) {
        let at = listed.max(self.env.now.wall);
        let floors = &mut self.shared.tombstones.floors;
        let above = floors.last(tag).map_or(0, |last| last + 1);
        let floor = floors.raise(tag, above.max(at.0.saturating_mul(1_000)), at);
        self.shared.reports.push(NodeOutput::IndexFloors(floor.into_iter().collect()).into());
        self.resend_floors();
        self.review_known_stores();
    }

    /// GRP-169: has the driver save the known stores, if they have changed.
    pub(super) fn save_known_stores(&mut self) {
        let mark = self.shared.is_founded.then_some(KnownStore::FOUNDED);
        let (stores, evidence) = self.known_stores();
        let stores: Vec<_> = mark.into_iter().chain(stores.to_save(evidence)).collect();
        let comparable = |store: &KnownStore| KnownStore {
            listed: evidence.floors.deleted_at(store.tag).unwrap_or(UnixMillis(0)),
            ..*store
        };
        let saved: Vec<_> = stores.iter().map(comparable).collect();
        if saved != self.shared.reported_stores.saved {
            self.shared.reported_stores.saved = saved;
            self.shared.reports.push(NodeOutput::KnownStores(stores).into());
        }
    }

    const fn known_stores(&mut self) -> (&mut KnownStores, Evidence<'_>) {
        let floors = &self.shared.tombstones.floors;
        let evidence = Evidence { catalog: self.env.catalog, floors, now: self.env.now.wall };
        (&mut self.shared.known_stores, evidence)
    }

    /// True if this node's driver advertises [`Abilities::KNOWN_DATA`].
    fn reports_data(&self) -> bool {
        self.env.catalog.local().is_some_and(|ours| ours.abilities().has(Abilities::KNOWN_DATA))
    }
}

impl LocalMember {
    /// Tells the driver what to advertise about this member's data, if that has changed.
    pub(super) fn report_data(&mut self, cx: &mut Cx<'_>) {
        let Some(last) = self.cluster.last_stored_index() else { return };
        if !last.is_zero() && cx.shared.existing.on_commands() && cx.reports_data() {
            cx.shared.reports.push(NodeOutput::HasCommands.into());
        }
        if !self.config.durable {
            return;
        }
        let role = if last.is_zero() || self.withdrawn {
            StoreRole::Dispensable
        } else if self.config.options.retires_on_leave
            || !self.config.can_vote && !self.cluster.holds()
        {
            StoreRole::Copy
        } else {
            StoreRole::Data
        };
        if self.store_role.replace(role) != Some(role) && cx.reports_data() {
            let zone = StoreTag::of_zone(&self.config.validators);
            cx.report(self.config.id, StorageOutput::KeptStore { role, zone });
        }
    }
}

/// GRP-168: true if this node is among those that pass stores on. A node cannot tell whether it is a
/// seed of others, but every seed passes these records on. Diskless nodes displace none that has saved
/// the stores.
fn is_witness(catalog: &Catalog) -> bool {
    let Some(own) = catalog.local().filter(|own| !own.is_guest()) else { return false };
    let disk = own.abilities().has(Abilities::DATA_DIR).then_some(Abilities::DATA_DIR);
    let needed = Abilities::KNOWN_DATA.and(disk.unwrap_or(Abilities::NONE));
    let before = catalog.signed_peers().take_while(|it| it.id() < own.id());
    let mut able = before.filter(|it| it.abilities().has(needed) && !it.is_guest());
    able.nth(limits::STORE_WITNESSES - 1).is_none()
}
