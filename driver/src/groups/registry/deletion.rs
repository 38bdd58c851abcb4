//! The driver's part in deleting groups: it stores tombstones and removes files, also those of stores
//! that are not open. See ADR 0030.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use mosaik_os::internal::fs;
use mosaik_proto::{
    PeerId,
    groups::{DeletionClaim, DeletionInput, Index, NodeInput, Notice, Rejection, Tombstone},
    ids::{GroupId, UniqueId},
    internal::{DeletedLease, WriteHistory, sorted::SortedMap},
    limits,
};
use mosaik_storage::internal::{Directory, Scan};

use super::Registry;
use crate::{
    backup,
    data_dir::{
        lease_file, log_end_file,
        store_label::store_id,
        store_lock, store_removal,
        tombstone_file::{self, StoredTombstones},
    },
    groups::{member::LocalMember, persist::deletion_copies::Copies},
    shared::Shared,
    storage::disk::Disk,
    sync::{event_source::Source, watch::lock},
};

/// The id under which tombstones for the core are announced to the event loop.
pub(in crate::groups) const NO_GROUP: GroupId = GroupId::zero();

/// How often a store is checked that is locked although it is not open, because it is being closed.
const LOCK_ATTEMPTS: usize = 20;

/// Claims by their tags. A claim without a sender is one of this node's own tombstones.
type Claims = SortedMap<[u8; 8], Vec<(Option<PeerId>, DeletionClaim)>>;

/// A node's tombstone file, and the deletions that are in progress.
#[derive(Debug, Default)]
pub(super) struct Deletions {
    /// The directory of the tombstone file. The lock serializes the writes.
    disk: Mutex<Option<Box<dyn Disk>>>,
    /// The contents of the files after the last write. It is locked only together with `disk`.
    copies: Mutex<Option<Copies>>,
    /// Tombstones that the core has not been given yet.
    unreported: Mutex<StoredTombstones>,
    unreported_leases: Mutex<Vec<DeletedLease>>,
    /// The index floors to store, or `None` while no work stores any. At most [`limits::TOMBSTONES`].
    unstored: Mutex<Option<SortedMap<[u8; 8], DeletionClaim>>>,
    /// The claims of voters that have not sufficed to delete a closed store (GRP-130).
    declined: Mutex<SortedMap<GroupId, SortedMap<PeerId, DeletionClaim>>>,
    /// The claims to check against closed stores, or `None` while no task checks any. At most
    /// [`limits::DELETION_CLAIMS`].
    unchecked: Mutex<Option<Claims>>,
}

impl Deletions {
    /// Starts with the tombstones that were read from the node's data directory.
    pub(super) fn new(shared: &Shared, tombstones: StoredTombstones) -> Self {
        let disk = shared.data_dir.as_ref().map(|it| Box::new(Directory::new(it.dir())) as _);
        let this = Self { disk: Mutex::new(disk), ..Self::default() };
        this.report(tombstones, shared);
        this
    }

    /// Keeps the tombstones on a simulated disk.
    #[cfg(feature = "conformance")]
    pub(super) fn use_disk(&self, disk: Box<dyn Disk>, shared: &Shared) {
        self.report(StoredTombstones::load(&*disk), shared);
        *lock(&self.disk) = Some(disk);
    }

    fn report(&self, stored: StoredTombstones, shared: &Shared) {
        self.report_leases(&stored.leases.running_at(shared.clock.now().wall), shared);
        if !stored.tombstones.is_empty() || !stored.floors.is_empty() {
            let unreported = &mut *lock(&self.unreported);
            unreported.tombstones.extend(stored.tombstones);
            unreported.floors.extend(stored.floors);
            shared.inbox.push(Source::Group(NO_GROUP));
        }
    }

    fn report_leases(&self, leases: &[DeletedLease], shared: &Shared) {
        if !leases.is_empty() {
            lock(&self.unreported_leases).extend(leases);
            shared.inbox.push(Source::Group(NO_GROUP));
        }
    }

    /// Blocks until the leases are durable.
    fn store_leases(&self, leases: &[DeletedLease], shared: &Shared) {
        if !leases.is_empty()
            && let Err(error) =
                self.write(|disk| lease_file::store(disk, leases, shared.clock.now().wall))
        {
            tracing::warn!(%error, "cannot store the leases on the locks of a deleted group; after a restart, this node relies on its peers for them");
        }
    }

    /// Blocks until the tombstone is durable.
    fn store(&self, tombstone: &Tombstone) -> io::Result<()> {
        self.write(|disk| {
            // The end goes first, so that a power failure leaves no tombstone without it.
            let end = log_end_file::store(disk, &[tombstone.claim()]);
            tombstone_file::store(disk, tombstone).and(end)
        })
    }

    fn write(&self, write: impl FnOnce(&dyn Disk) -> io::Result<()>) -> io::Result<()> {
        let disk = lock(&self.disk);
        let Some(disk) = disk.as_deref() else { return Ok(()) };
        match &mut *lock(&self.copies) {
            Some(copies) => copies.around(|| write(disk)),
            None => write(disk),
        }
    }

    /// STORE-82: repairs the files in the data directory `dir`, and returns the paths of those that were
    /// repaired since the last call. The first call only reads them.
    pub(super) fn repair_files(&self, dir: &Path) -> Vec<PathBuf> {
        let _disk = lock(&self.disk);
        lock(&self.copies).get_or_insert_with(|| Copies::new(dir)).repair()
    }

    /// Blocks until no index floor is left to store.
    fn store_floors(&self) {
        while let Some(floors) = self.next_floors() {
            if let Err(error) = self.write(|disk| log_end_file::store(disk, &floors)) {
                tracing::debug!(%error, "cannot store the indexes that deleted groups have used; peers tell them again after a restart");
            }
        }
    }

    fn next_floors(&self) -> Option<Vec<DeletionClaim>> {
        let unstored = &mut *lock(&self.unstored);
        let floors = unstored.take().filter(|floors| !floors.is_empty())?;
        *unstored = Some(SortedMap::new());
        Some(floors.into_values().collect())
    }

    /// Stores a tombstone once more after files were removed, because the disk may have been full.
    fn store_again(&self, tombstone: &Tombstone) {
        if let Err(error) = self.store(tombstone) {
            tracing::warn!(group = %tombstone.ids[0], %error, "cannot store the tombstone of a deleted group; this node forgets the deletion when it restarts");
        }
    }
}

impl Registry {
    /// Takes the tombstones that the core has not been given yet.
    pub(in crate::groups) fn take_tombstones(&self) -> [NodeInput; 3] {
        let stored = std::mem::take(&mut *lock(&self.deletions.unreported));
        let leases = std::mem::take(&mut *lock(&self.deletions.unreported_leases));
        [
            NodeInput::DeletedLeases(leases),
            NodeInput::IndexFloors(stored.floors),
            NodeInput::Tombstones(stored.tombstones),
        ]
    }

    /// GRP-131: stores the index floors that peers have told.
    pub(in crate::groups) fn on_floors(self: &Arc<Self>, floors: Vec<DeletionClaim>) {
        if self.shared.data_dir.as_ref().is_some_and(|dir| !dir.is_held()) {
            return;
        }
        let is_running = {
            let unstored = &mut *lock(&self.deletions.unstored);
            let is_running = unstored.is_some();
            let queued = unstored.get_or_insert_default();
            let room = limits::TOMBSTONES - queued.len();
            queued.extend(floors.into_iter().take(room).map(|floor| (floor.tag(), floor)));
            is_running
        };
        if !is_running {
            let this = Arc::clone(self);
            self.shared.background.run(move || this.deletions.store_floors());
        }
    }

    /// GRP-151: stores leases that peers have told.
    pub(in crate::groups) fn on_leases(self: &Arc<Self>, leases: Vec<DeletedLease>) {
        if self.shared.data_dir.as_ref().is_none_or(|dir| dir.is_held()) {
            let this = Arc::clone(self);
            self.shared.background.run(move || this.deletions.store_leases(&leases, &this.shared));
        }
    }

    /// GRP-115: stores the tombstone of a member's lineage before its store is wiped. If the member
    /// `closes`, its handles fail from now on, and its directory is removed once it is closed.
    pub(in crate::groups) fn on_deleted(
        self: &Arc<Self>,
        member: &LocalMember,
        tombstone: Tombstone,
        closes: bool,
    ) {
        if closes {
            member.published.view.change(|view| view.deleted = true);
            member.callers.commands.refuse(Rejection::Deleted);
            member.change_handles(|handles| handles.retired = true);
        }
        let (this, store) = (Arc::clone(self), Arc::clone(&member.store));
        let dir = member.settings.store_dir.clone();
        store.pause();
        let persist = move |leases: &[DeletedLease]| {
            // The leases go first, because the log that has them is not read again after the tombstone.
            this.deletions.store_leases(leases, &this.shared);
            let is_stored = this.deletions.store(&tombstone).is_ok();
            let finish = move || {
                if let Some(dir) = dir.filter(|_| closes) {
                    this.remove_store(&dir);
                }
                if !is_stored {
                    this.deletions.store_again(&tombstone);
                }
            };
            store.after_close(finish);
            store.resume();
        };
        let this = Arc::clone(self);
        let is_zoned = member.settings.is_zoned;
        let collections = member.collections.get().cloned();
        let find = collections.map(|it| move || it.read().machine.lock_leases());
        let (me, group) = (member.me, *member.id());
        member.deleted_locks.search(me, group, tombstone.key, find, move |mut leases| {
            if is_zoned {
                leases = leases.into_iter().map(DeletedLease::of_zone).collect();
            }
            this.deletions.report_leases(&leases, &this.shared);
            this.shared.background.run(move || persist(&leases));
        });
    }

    /// GRP-118: passes a peer's claims to the open groups. Returns a task that checks the closed
    /// stores, unless one is running.
    pub(in crate::groups) fn on_claims(
        self: &Arc<Self>,
        peer: PeerId,
        claims: Vec<DeletionClaim>,
    ) -> Option<impl Future<Output = ()> + use<>> {
        let claims = by_tag(Some(peer), claims);
        self.pass_to_members(&claims);
        self.queue_check(claims)
    }

    /// Returns a task that finishes the deletions which a crash has interrupted.
    pub(in crate::groups) fn finish_deletions(
        self: &Arc<Self>,
    ) -> Option<impl Future<Output = ()> + use<>> {
        let own =
            lock(&self.deletions.unreported).tombstones.iter().map(Tombstone::claim).collect();
        self.queue_check(by_tag(None, own))
    }

    fn pass_to_members(&self, claims: &Claims) {
        for member in self.members() {
            let tag = DeletionClaim::tag_of(&member.settings.key.group_of(&UniqueId::zero()));
            for (peer, claim) in claims.get(&tag).into_iter().flatten() {
                if let Some(input) = peer.map(|peer| DeletionInput::Claim(peer, *claim)) {
                    member.out.report(input);
                }
            }
        }
    }

    fn queue_check(self: &Arc<Self>, claims: Claims) -> Option<impl Future<Output = ()> + use<>> {
        if claims.is_empty() || self.shared.data_dir.is_none() {
            return None;
        }
        let unchecked = &mut *lock(&self.deletions.unchecked);
        let is_running = unchecked.is_some();
        let queued = unchecked.get_or_insert_default();
        if queued.values().map(Vec::len).sum::<usize>() < limits::DELETION_CLAIMS {
            claims.into_iter().for_each(|(tag, it)| queued.entry(tag).or_default().extend(it));
        }
        (!is_running).then(|| Arc::clone(self).check_claims())
    }

    async fn check_claims(self: Arc<Self>) {
        while let Some(claims) = self.next_claims().map(Arc::new) {
            for _ in 0..LOCK_ATTEMPTS {
                let (this, claims) = (Arc::clone(&self), Arc::clone(&claims));
                if self.shared.background.run_and_wait(move || this.check_stores(&claims)).await {
                    break;
                }
                self.shared.background.sleep(limits::STORE_RETRY_MIN).await;
            }
            // The program may have opened one of the groups meanwhile.
            self.pass_to_members(&claims);
        }
    }

    fn next_claims(&self) -> Option<Claims> {
        let unchecked = &mut *lock(&self.deletions.unchecked);
        let claims = unchecked.take().filter(|claims| !claims.is_empty())?;
        *unchecked = Some(Claims::new());
        Some(claims)
    }

    /// Deletes the closed stores that the claims are about. Returns false if one of them is locked.
    fn check_stores(&self, claims: &Claims) -> bool {
        let Some(dir) = self.shared.data_dir.as_ref().filter(|it| it.is_held()) else {
            return true;
        };
        let mut done = true;
        for name in fs::read_dir(dir.dir()).into_iter().flatten().flatten().map(|it| it.file_name())
        {
            let Some((id, label)) = store_id(&name).zip(self.labels.of(dir.dir(), &name)) else {
                continue;
            };
            let claims = claims.get(&DeletionClaim::tag_of(&label.key()));
            let Some(claims) = claims.filter(|_| self.find(&id).is_none()) else { continue };
            match self.check_store(&dir.dir().join(&name), (id, label.key()), claims) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => done = false,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    tracing::warn!(group = %id, %error, "cannot check or remove a store that may have been deleted; it is retried at the next start")
                }
            }
        }
        done
    }

    /// Deletes a closed store if one of its voters, or this node, claims that its lineage was deleted.
    /// The group's validators are unknown until the program opens it.
    fn check_store(
        &self,
        path: &Path,
        (id, key): (GroupId, UniqueId),
        claims: &[(Option<PeerId>, DeletionClaim)],
    ) -> io::Result<()> {
        let deleted = || self.judge_store(path, (id, key), claims);
        // The first check takes no lock, so that it cannot delay a store of the next generation.
        if deleted()?.is_none() {
            return Ok(());
        }
        let store_lock = store_lock::lock(path)?.ok_or(io::ErrorKind::WouldBlock)?;
        let Some(tombstone) = deleted()? else { return Ok(()) };
        let is_stored = self.deletions.store(&tombstone).is_ok();
        let stored =
            StoredTombstones { tombstones: vec![tombstone], ..StoredTombstones::default() };
        self.deletions.report(stored, &self.shared);
        store_removal::remove(path, store_lock)?;
        self.forget_store(path);
        lock(&self.deletions.declined).remove(&id);
        if !is_stored {
            self.deletions.store_again(&tombstone);
        }
        tracing::info!(group = %id, "removed the files of a group that was deleted");
        Ok(())
    }

    /// Returns the tombstone of a closed store, if the claims delete it. Warns if it has later writes.
    fn judge_store(
        &self,
        path: &Path,
        (id, key): (GroupId, UniqueId),
        claims: &[(Option<PeerId>, DeletionClaim)],
    ) -> io::Result<Option<Tombstone>> {
        let Some(group) = backup::describe(id, path).map_err(io::Error::other)? else {
            return Ok(None);
        };
        let Some(lineage) = group.lineage else { return Ok(None) };
        let tombstone = |claim: &DeletionClaim| {
            let at = claim.time().min(self.shared.clock.now().wall);
            let was_voter = group.voters.contains(&self.shared.me);
            Tombstone::new(key, [id; 2], lineage, at).with_end_of(claim, Some(was_voter))
        };
        let is_about_store = |claim: &DeletionClaim| claim.verify(&key, lineage).is_some();
        let mut of_voters = SortedMap::new();
        for (peer, claim) in claims.iter().filter(|(_, claim)| is_about_store(claim)) {
            match peer {
                None => return Ok(Some(tombstone(claim))),
                Some(peer) if group.voters.contains(peer) => _ = of_voters.insert(*peer, *claim),
                Some(_) => {}
            }
        }
        let Some(peer) = of_voters.keys().next().copied() else { return Ok(None) };
        let history = write_history(path, group.committed)?;
        let declined = &mut *lock(&self.deletions.declined);
        let known = declined.entry(id).or_default();
        known.retain(|_, claim| is_about_store(claim));
        let is_first = known.is_empty();
        known.extend(of_voters);
        let known: Vec<_> = known.iter().map(|(peer, claim)| (*peer, *claim)).collect();
        let deleted = history.deleted_by(&known, &group.voters);
        if deleted.is_none() && is_first {
            let notice = Notice::DeletedElsewhere(peer);
            tracing::warn!(group = %id, name = group.name, "a closed store is kept: {notice}");
        }
        Ok(deleted.as_ref().map(tombstone))
    }

    /// Removes the directory of a member that has closed.
    fn remove_store(&self, path: &Path) {
        let locked = store_lock::lock(path).and_then(|it| Ok(it.ok_or(io::ErrorKind::WouldBlock)?));
        match locked.and_then(|store_lock| store_removal::remove(path, store_lock)) {
            Ok(()) => self.forget_store(path),
            Err(error) => {
                tracing::warn!(?path, %error, "cannot remove the directory of a deleted group")
            }
        }
    }
}

/// Reads the log of a closed store.
fn write_history(path: &Path, committed: Index) -> io::Result<WriteHistory> {
    let scan = Scan::open(&Directory::read_only(path)).map_err(io::Error::other)?;
    let mut scan = scan.ok_or(io::ErrorKind::NotFound)?;
    let since = WriteHistory::stored_time(scan.boots());
    let mut history = WriteHistory::new(scan.base.last, committed, since);
    while let Some(run) = scan.next_run().map_err(io::Error::other)? {
        history.append(&run);
    }
    Ok(history)
}

fn by_tag(peer: Option<PeerId>, claims: Vec<DeletionClaim>) -> Claims {
    let mut by_tag = Claims::new();
    claims.into_iter().for_each(|claim| by_tag.entry(claim.tag()).or_default().push((peer, claim)));
    by_tag
}
