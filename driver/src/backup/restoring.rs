//! Restore and forced recovery, which turn a data directory into a new cluster.

use std::{
    cmp::Reverse,
    io,
    path::{Path, PathBuf},
};

use mosaik_os::internal::fs;
use mosaik_proto::{
    NetworkId, PeerId, ids::GroupId, internal::sorted::sort_by_key, raft::Lineage, time::UnixMillis,
};
use mosaik_storage::internal::permissions::create_private_dir;

use super::{
    dir_reader::{self, Source},
    error::Error,
    file,
    item::Item,
    manifest::{GroupInfo, Manifest, Phase, Progress},
    prefix::{Prefix, Salvaged},
    rebuild::Rebuild,
    reinsert::Reinsert,
    room,
    saving::{now, verify},
    single_group,
};
use crate::{
    data_dir::{
        self,
        atomic_swap::{self, Swap},
        store_label::About,
        store_lock,
        unfinished::RestoreMark,
    },
    storage::Wal,
};

/// Options of [`restore`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct RestoreOptions {
    replace: bool,
    reinsert: bool,
    group: Option<String>,
    network: Option<NetworkId>,
    peer: Option<PeerId>,
}

impl RestoreOptions {
    /// Allows a directory that is not empty. All its groups move to a subdirectory, [`Restored::kept`].
    ///
    /// With [`with_group`](Self::with_group), only that group moves. The option is then needed for an eventual
    /// collection that the directory has, and for any other group that is corrupt there, or of whose deletion
    /// it has no record.
    pub const fn with_replace(mut self, replace: bool) -> Self {
        self.replace = replace;
        self
    }

    /// Restores only the group, collection or whole store with this name or full id. The directory keeps
    /// its other groups, and the other nodes keep running.
    ///
    /// 1. Stop writing to the collection, and delete it unless it is deleted already.
    /// 2. Stop one node that saw the deletion, restore into its directory, and start it.
    /// 3. When the collection is online there, open it again on the other nodes.
    ///
    /// If another node creates the collection anew and writes to it before step 3, the restored one
    /// becomes read-only. An eventual collection needs no deletion: it merges with the other members.
    ///
    /// ```no_run
    /// # use mosaik_driver::backup::{self, RestoreOptions};
    /// let options = RestoreOptions::default().with_group("orders");
    /// backup::restore("monday.backup", "data", &options, |_| {})?;
    /// # Ok::<(), backup::Error>(())
    /// ```
    pub fn with_group(mut self, group: impl Into<String>) -> Self {
        self.group = Some(group.into());
        self
    }

    /// Restores the entries of all eventual collections as new writes, so that they survive members
    /// that have seen them removed or overwritten. By default, such members remove them again.
    ///
    /// | after the backup, a member | result once it has merged |
    /// |---|---|
    /// | removed an entry | The entry is back, in a list at its old place |
    /// | overwrote a value | The restored value is shown, and the later one is among its `conflicts` |
    /// | inserted an entry, or added to a counter | That write stays |
    ///
    /// The other members can keep running. Use this option on one host: each such restore is a
    /// separate write, which adds an equal concurrent value to every key and undoes the removals
    /// before it. The restore loads one collection at a time into memory.
    pub const fn with_reinsert(mut self, reinsert: bool) -> Self {
        self.reinsert = reinsert;
        self
    }

    /// Refuses a backup from any other network. Data that does not record its network is accepted.
    pub fn with_network(mut self, network: impl Into<NetworkId>) -> Self {
        self.network = Some(network.into());
        self
    }

    /// Sets the id of a node that gets its key from
    /// [`with_secret_key`](crate::NetworkBuilder::with_secret_key). By default the directory keeps its
    /// identity, or gets a new key if it has none.
    pub const fn with_peer(mut self, peer: PeerId) -> Self {
        self.peer = Some(peer);
        self
    }

    /// See [`RestoreOptions::with_replace`].
    #[doc(hidden)]
    pub fn replaces(&self) -> bool {
        self.replace
    }

    /// See [`RestoreOptions::with_reinsert`].
    #[doc(hidden)]
    pub fn reinserts(&self) -> bool {
        self.reinsert
    }

    /// See [`RestoreOptions::with_group`].
    #[doc(hidden)]
    pub fn group(&self) -> Option<&str> {
        self.group.as_deref()
    }

    /// Returns the one group to restore, or `None` for all.
    #[doc(hidden)]
    pub fn chosen<'a>(&self, manifest: &'a Manifest) -> Result<Option<&'a GroupInfo>, Error> {
        self.group.as_deref().map(|name| single_group::find(manifest, name)).transpose()
    }
}

/// The result of [`restore`] and [`force_new_cluster`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// The node that is now the only voter.
    pub peer: PeerId,
    /// The restored groups, as they were in the source.
    pub groups: Vec<GroupInfo>,
    /// The directory with the replaced groups, if any were kept. It is never deleted automatically.
    /// A recovery of one group at a time may leave several, of which this is the last.
    pub kept: Option<PathBuf>,
    /// The corrupt stores of which a recovery has kept only a part.
    pub prefixes: Vec<Prefix>,
}

impl Restored {
    const fn nothing(peer: PeerId) -> Self {
        Self { peer, groups: Vec::new(), kept: None, prefixes: Vec::new() }
    }
}

/// Creates a new cluster in the data directory `dir` from a backup, with this node as the only
/// voter. See [Restoring a cluster](super#restoring-a-cluster).
///
/// The node must be stopped. This function blocks until the new data is durable. The whole file is
/// verified before any data is written, and after a crash the directory has either all old groups
/// or all new ones. If that leaves it without data, no node starts there until the restore is repeated.
///
/// A directory that does not exist is created for the calling user only. If root restores into an
/// existing directory, the new files belong to that directory's owner.
///
/// ```no_run
/// # use mosaik_driver::backup::{self, RestoreOptions};
/// let options = RestoreOptions::default().with_replace(true);
/// let restored = backup::restore("monday.backup", "data", &options, |_| {})?;
/// println!("restored {} groups; old data is in {:?}", restored.groups.len(), restored.kept);
/// # Ok::<(), backup::Error>(())
/// ```
///
/// # Errors
/// Any error of [`verify`], or one of the file system. It changes nothing if a node runs in `dir`, or
/// if the backup does not fit the contents of `dir` or the options.
pub fn restore(
    file: impl AsRef<Path>,
    dir: impl AsRef<Path>,
    options: &RestoreOptions,
    mut progress: impl FnMut(Progress),
) -> Result<Restored, Error> {
    restore_file(file.as_ref(), dir.as_ref(), options, &mut progress)
}

fn restore_file(
    file: &Path,
    dir: &Path,
    options: &RestoreOptions,
    mut progress: &mut dyn FnMut(Progress),
) -> Result<Restored, Error> {
    let _mark = RestoreMark::new(dir);
    let manifest = verify(file, &mut progress)?;
    check_restore(&manifest, dir, options)?;
    // Decided here, because taking the lock finishes the earlier attempt.
    let options = &options.clone().with_replace(may_replace(dir, options));
    let swap = lock(dir)?;
    // A node may have run between the first check and the lock.
    check_contents(&manifest, dir, options)?;
    let peer = swap.identity(options.peer).map_err(Error::io(dir))?;
    let chosen = options.chosen(&manifest)?;
    let mut now = now().max(manifest.created);
    let replaced = if let Some(group) = chosen {
        // The deleted group's indexes may have followed another host's clock.
        now = now.max(single_group::time_after_deletion(dir, group.id).unwrap_or(now));
        single_group::predecessors(&manifest, group, dir)?
    } else {
        swap.mark_restored().map_err(Error::io(dir))?;
        Source::all(dir)?
    };
    for source in replaced {
        swap.remove(&source.id.to_string()).map_err(Error::io(dir))?;
    }
    room::make(dir, chosen.map_or(manifest.bytes, |group| group.bytes));
    let mode = if options.reinsert { Mode::Reinsert } else { Mode::Restore };
    let only = chosen.map(|group| group.id);
    let mut target = Target { swap, peer, now, mode, only, group: None };
    if file::read(file, Phase::Restoring, &mut progress, &mut |item| target.add(item))? != manifest
    {
        return Err(Error::io(file)(io::Error::other("the file changed during the restore")));
    }
    target.commit(dir, manifest.groups)
}

/// Checks whether [`restore`] would accept this backup and directory. Changes nothing.
///
/// # Errors
/// [`Error::InUse`], [`Error::OtherNetwork`], [`Error::NotEmpty`], [`Error::Identity`] or [`Error::Io`].
/// For one group, also [`Error::NotInBackup`], [`Error::AmbiguousGroup`], [`Error::NotDeleted`] and
/// [`Error::NoDeletionRecord`].
pub fn check_restore(
    manifest: &Manifest,
    dir: impl AsRef<Path>,
    options: &RestoreOptions,
) -> Result<(), Error> {
    let dir = dir.as_ref();
    check_network(manifest, options.network.as_slice())?;
    options.chosen(manifest)?;
    if !fs::exists(dir).map_err(Error::io(dir))? {
        return Ok(());
    }
    match holder(dir)? {
        Some(holder) => Err(Error::InUse { dir: dir.to_owned(), holder }),
        None => check_contents(manifest, dir, options),
    }
}

/// Makes a stopped member the only voter of `group`, or of all its groups, after quorum was lost
/// permanently. Equivalent to restoring a backup of the member in place.
///
/// The old files are kept if the volume has ample room. Otherwise the groups are recovered one at a time,
/// and each intact store is removed once the new one has all its writes.
///
/// Writes that this member had not received are lost, so choose the survivor with the most up-to-date
/// log ([`list`](super::list)). Other survivors follow the new cluster unless they have a quorum of their own.
///
/// Of a corrupt store, also that of an eventual collection, **only the intact prefix is kept**.
/// [`prefixes`](super::prefixes) says in advance what is lost, and [`Restored::prefixes`] afterwards.
///
/// # Errors
/// [`Error::InUse`], [`Error::NoGroups`], [`Error::NoSuchGroup`], [`Error::Identity`], or an error of
/// the storage.
pub fn force_new_cluster(
    dir: impl AsRef<Path>,
    group: Option<GroupId>,
    mut progress: impl FnMut(Progress),
) -> Result<Restored, Error> {
    let dir = dir.as_ref();
    let no_data = || match group {
        Some(group) => Error::NoSuchGroup { dir: dir.to_owned(), group },
        None => Error::NoGroups { dir: dir.to_owned() },
    };
    finish_interrupted(dir)?;
    let chosen = |source: &Source| group.is_none_or(|group| group == source.id);
    Source::all(dir)?.iter().any(chosen).ok_or_else(no_data)?;
    let reason = "it has no valid `key.pub`; write the node's id to that file".into();
    let peer =
        data_dir::peer(dir).ok_or_else(|| Error::Identity { dir: dir.to_owned(), reason })?;
    let mut target =
        Target { swap: lock(dir)?, peer, now: now(), mode: Mode::Recover, only: None, group: None };
    let sources: Vec<_> = Source::all(dir)?.into_iter().filter(chosen).collect();
    let bytes = sources.iter().map(|source| room::copy_bytes(&source.path)).sum();
    let keeps_old_files = room::is_ample(dir, bytes);
    room::make(dir, bytes);
    let recovered = if keeps_old_files {
        target.recover(dir, &sources, &mut progress)?
    } else {
        target.recover_one_by_one(dir, sources, &mut progress)?
    };
    if recovered == Restored::nothing(peer) { Err(no_data()) } else { Ok(recovered) }
}

/// Describes the process that is using a data directory, if there is one.
///
/// # Errors
/// [`Error::Io`] if the directory cannot be read.
pub fn holder(dir: impl AsRef<Path>) -> Result<Option<String>, Error> {
    data_dir::user(dir.as_ref()).map_err(Error::io(dir.as_ref()))
}

/// Puts the stores of an interrupted command into place, if they are complete.
pub fn finish_interrupted(dir: &Path) -> Result<(), Error> {
    if atomic_swap::is_committed(dir) { lock(dir).map(drop) } else { Ok(()) }
}

/// STORE-91: a repeated restore needs no permission to replace what its last attempt has left.
fn may_replace(dir: &Path, options: &RestoreOptions) -> bool {
    options.replace || atomic_swap::is_committed(dir) && !data_dir::was_used(dir)
}

fn check_contents(manifest: &Manifest, dir: &Path, options: &RestoreOptions) -> Result<(), Error> {
    let sources = Source::all(dir)?;
    let networks: Vec<_> = sources.iter().filter_map(|it| About::read(&it.path).network).collect();
    check_network(manifest, &networks)?;
    if let Some(group) = options.chosen(manifest)? {
        single_group::check(manifest, group, dir, options.replace)?;
    } else if !may_replace(dir, options) && data_dir::has_data(dir).map_err(Error::io(dir))? {
        return Err(Error::NotEmpty { dir: dir.to_owned() });
    }
    match (data_dir::peer(dir), options.peer) {
        (Some(owner), Some(given)) if owner != given => {
            let reason = format!("it belongs to {owner}, but {given} was requested");
            Err(Error::Identity { dir: dir.to_owned(), reason })
        }
        _ => Ok(()),
    }
}

/// Checks that the data belongs to the expected network. One matching group is enough, because
/// groups that a node no longer opens may name an earlier network.
fn check_network(manifest: &Manifest, accepted: &[NetworkId]) -> Result<(), Error> {
    let networks = || manifest.groups.iter().filter_map(|group| group.network);
    match (accepted.first(), networks().next()) {
        (Some(&expected), Some(found)) if !networks().any(|it| accepted.contains(&it)) => {
            Err(Error::OtherNetwork { expected, found })
        }
        _ => Ok(()),
    }
}

fn lock(dir: &Path) -> Result<Swap, Error> {
    let in_use = |holder| Error::InUse { dir: dir.to_owned(), holder };
    let swap = Swap::begin(dir).map_err(Error::io(dir))?.map_err(in_use)?;
    // A group with its own data directory locks only its store.
    for Source { id, path } in Source::all(dir)? {
        if store_lock::lock(&path).map_err(Error::io(&path))?.is_none() {
            return Err(in_use(format!("a member of group {id}")));
        }
    }
    Ok(swap)
}

/// Stages the stores of the new cluster.
struct Target {
    /// The store that is being written. Declared first, so that it closes before `swap` cleans up.
    group: Option<Staged>,
    swap: Swap,
    peer: PeerId,
    now: UnixMillis,
    mode: Mode,
    /// The one group to write, or `None` for all.
    only: Option<GroupId>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Restore,
    /// A restore that writes the entries of eventual collections again.
    Reinsert,
    /// A forced recovery, whose cluster is the successor of the old one.
    Recover,
}

/// The new store of one group.
struct Staged {
    path: PathBuf,
    wal: Wal,
    rebuild: Rebuild,
    reinsert: Option<Reinsert>,
}

impl Target {
    fn add(&mut self, item: Item) -> Result<(), Error> {
        let Item::Group(header) = item else {
            return self.group.as_mut().map_or(Ok(()), |group| group.add(item));
        };
        self.finish_group()?;
        if self.only.is_some_and(|only| only != header.id) {
            return Ok(());
        }
        let successor = self.mode == Mode::Recover;
        // Eventual collections need no quorum, so a forced recovery leaves them in place.
        if header.base.lineage == Lineage::default() || successor && header.is_eventual() {
            return Ok(());
        }
        let path = self.swap.stage(&header.id.to_string());
        create_private_dir(&path)
            .and_then(|()| header.label.map_or(Ok(()), |label| label.write_begun(&path)))
            .and_then(|()| header.about.write(&path))
            .map_err(Error::io(&path))?;
        let mut wal = Wal::new(&path);
        let reinsert =
            (self.mode == Mode::Reinsert && header.is_eventual()).then(Reinsert::default);
        let base = if reinsert.is_some() { Reinsert::base(&header.base) } else { header.base };
        let rebuild = Rebuild::begin(&mut wal, &base, header.term, self.peer, self.now);
        let rebuild = rebuild.map_err(Error::store(&path))?;
        let rebuild = if successor { rebuild.into_successor() } else { rebuild };
        self.group = Some(Staged { path, wal, rebuild, reinsert });
        Ok(())
    }

    /// Replaces these stores with those of new clusters, all or none.
    fn recover(
        &mut self,
        dir: &Path,
        sources: &[Source],
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Restored, Error> {
        let (mut intact, mut prefixes) = (Vec::new(), Vec::new());
        for source in sources {
            match Salvaged::find(source.id, &source.path) {
                Some(salvaged) => prefixes.push(self.add_prefix(salvaged, &source.path)?),
                None => intact.push(source.clone()),
            }
        }
        let mut groups =
            dir_reader::read(&intact, Phase::Restoring, progress, &mut |item| self.add(item))?;
        if prefixes.is_empty() && groups.iter().all(|group| group.lineage.is_none()) {
            return Ok(Restored::nothing(self.peer));
        }
        groups.extend(prefixes.iter().map(|prefix| prefix.group.clone()));
        sort_by_key(&mut groups, |group| group.id);
        let recovered = self.commit(dir, groups)?;
        for prefix in &prefixes {
            prefix.warn();
        }
        Ok(Restored { prefixes, ..recovered })
    }

    /// STORE-95: like [`recover`](Self::recover), with room for only one store.
    fn recover_one_by_one(
        &mut self,
        dir: &Path,
        mut sources: Vec<Source>,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Restored, Error> {
        // If the largest does not fit, nothing has been changed yet.
        sources.sort_by_cached_key(|source| Reverse(room::copy_bytes(&source.path)));
        let mut all = Restored::nothing(self.peer);
        for source in sources.chunks(1) {
            let staged = self.swap.clear().map_err(Error::io(dir));
            let one = match staged.and_then(|()| self.recover(dir, source, progress)) {
                Ok(one) => one,
                Err(error) if all == Restored::nothing(self.peer) => return Err(error),
                Err(error) => {
                    let recovered = all.groups.iter().map(|group| group.id).collect();
                    let (dir, error) = (dir.to_owned(), Box::new(error));
                    return Err(Error::PartlyRecovered { dir, recovered, error });
                }
            };
            // A corrupt store may have writes that its prefix lacks.
            let is_removed = |old: &PathBuf| {
                one.prefixes.is_empty()
                    && room::discard(&old.join(source[0].id.to_string())).is_ok()
                    && fs::remove_dir(old).is_ok()
            };
            all.kept = one.kept.filter(|old| !is_removed(old)).or(all.kept);
            all.groups.extend(one.groups);
            all.prefixes.extend(one.prefixes);
        }
        sort_by_key(&mut all.groups, |group| group.id);
        sort_by_key(&mut all.prefixes, |prefix| prefix.group.id);
        Ok(all)
    }

    /// Stages the prefix of the corrupt store at `path`.
    fn add_prefix(&mut self, salvaged: Salvaged, path: &Path) -> Result<Prefix, Error> {
        let prefix = salvaged.prefix.clone();
        // A recovery would leave an eventual collection in place.
        let mode = if prefix.group.eventual { Mode::Restore } else { self.mode };
        let before = std::mem::replace(&mut self.mode, mode);
        for item in salvaged.into_items() {
            self.add(item.map_err(Error::store(path))?)?;
        }
        self.mode = before;
        Ok(prefix)
    }

    fn finish_group(&mut self) -> Result<(), Error> {
        self.group.take().map_or(Ok(()), |group| group.finish(self.now))
    }

    fn commit(&mut self, dir: &Path, mut groups: Vec<GroupInfo>) -> Result<Restored, Error> {
        self.finish_group()?;
        self.swap.commit().map_err(Error::io(dir))?;
        let kept = atomic_swap::finish(dir);
        let kept = kept.map_err(|error| Error::Interrupted { dir: dir.to_owned(), error })?;
        groups.retain(|group| self.only.is_none_or(|only| only == group.id));
        groups.retain(|group| {
            group.lineage.is_some() || group.eventual && self.mode != Mode::Recover
        });
        Ok(Restored { peer: self.peer, groups, kept, prefixes: Vec::new() })
    }
}

impl Staged {
    fn add(&mut self, item: Item) -> Result<(), Error> {
        let Self { path, wal, rebuild, reinsert } = self;
        match (item, reinsert) {
            (Item::Types(types), _) => types.write(path, true).map_err(Error::io(path)),
            (item, Some(reinsert)) => reinsert.add(&item).map_err(Error::store(path)),
            (item, None) => rebuild.add(wal, item).map_err(Error::store(path)),
        }
    }

    fn finish(mut self, now: UnixMillis) -> Result<(), Error> {
        if let Some(reinsert) = self.reinsert.take() {
            let mut chunks = reinsert.finish(now).map_err(Error::store(&self.path))?;
            chunks.try_for_each(|chunk| self.add(chunk))?;
        }
        self.rebuild.finish(&mut self.wal).map_err(Error::store(&self.path))
    }
}
