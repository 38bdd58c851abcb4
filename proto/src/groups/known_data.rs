//! Keeps track of the data that exists in the network, as the records of its nodes change.

use alloc::vec::Vec;

use super::{
    CoreOutput, Env, GroupsCore, Report,
    context::{Cx, Search, Timer},
    known_stores::{Evidence, KnownStores},
    member::LocalMember,
};
use crate::{
    core::Outbox,
    discovery::{
        Abilities, Catalog,
        known_data::{KnownStore, StoreTag},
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
        for store in &saved {
            stores.remember(*store, evidence);
        }
        cx.shared.reported_stores.saved = saved;
        cx.review_known_stores();
        self.wake_blank_groups(env, out);
    }

    fn wake_blank_groups(&mut self, env: Env<'_>, out: &mut Outbox<CoreOutput>) {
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
        let expiry = stores.next_expiry(evidence.now);
        let passes_on = expiry.is_some() && is_witness(evidence.catalog);
        let listed: Vec<_> = stores.departed().take_while(|_| passes_on).collect();
        if listed != self.shared.reported_stores.listed {
            self.shared.reported_stores.listed.clone_from(&listed);
            self.shared.reports.push(Report::DepartedStores(listed));
        }
        self.set_timer(Timer::ExpireStores, expiry.map(|time| self.now() + time));
        let has_disk =
            self.env.catalog.local().is_some_and(|it| it.abilities().has(Abilities::DATA_DIR));
        if has_disk && self.shared.timers.at(&Timer::SaveStores).is_none() {
            self.set_timer(Timer::SaveStores, Some(self.now() + limits::KNOWN_STORES_SAVE));
        }
    }

    /// GRP-169: has the driver save the known stores, if they have changed.
    pub(super) fn save_known_stores(&mut self) {
        let (stores, evidence) = self.known_stores();
        let stores = stores.to_save(evidence);
        let comparable = |store: &KnownStore| KnownStore {
            listed: evidence.floors.deleted_at(store.tag).unwrap_or(UnixMillis(0)),
            ..*store
        };
        let saved: Vec<_> = stores.iter().map(comparable).collect();
        if saved != self.shared.reported_stores.saved {
            self.shared.reported_stores.saved = saved;
            self.shared.reports.push(Report::KnownStores(stores));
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
            cx.shared.reports.push(Report::HasCommands);
        }
        if !(self.config.durable && self.options.autopilot) {
            return;
        }
        // A cache holds back no bootstrap, and nobody awaits a member that retires whenever it leaves.
        let keeps_data = !last.is_zero()
            && (self.config.can_vote || self.cluster.holds())
            && !self.options.retires_on_leave
            && !self.withdrawn;
        if self.keeps_data.replace(keeps_data) != Some(keeps_data) && cx.reports_data() {
            let zone = StoreTag::of_zone(&self.config.validators);
            cx.shared.reports.push(Report::KeptStore { group: self.config.id, keeps_data, zone });
        }
    }
}

/// GRP-168: true if this node is among those that pass stores on. A node cannot tell whether it is a
/// seed of others, but every seed passes these records on.
fn is_witness(catalog: &Catalog) -> bool {
    let before = catalog.signed_peers().take_while(|it| it.id() < catalog.local_id());
    let mut able = before.filter(|it| it.abilities().has(Abilities::KNOWN_DATA) && !it.is_guest());
    catalog.local().is_some_and(|own| !own.is_guest())
        && able.nth(limits::STORE_WITNESSES - 1).is_none()
}
