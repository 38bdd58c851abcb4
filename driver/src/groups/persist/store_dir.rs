//! Locates a group's store in a data directory, and adopts one that has a former name.
//!
//! ```text
//! data/
//! ├── 5f0c…/          a group's store, named after the group's id
//! │   ├── group       the label: which group owns the store
//! │   ├── lock
//! │   ├── schema      the types of a collection, or the layouts of another group's commands
//! │   └── 0…01.wal …
//! └── a91b…/          another group's store
//! ```
//!
//! A store without a label is named after a legacy id, which includes all settings. Such a store is
//! found by trying likely settings ([`LegacyId`]) and renamed atomically, so the next start finds
//! it even after a crash. The store of a collection whose types have changed compatibly is renamed
//! in the same way.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use mosaik_os::internal::{Fsync, fs};
use mosaik_proto::{Short, ids::GroupId};
use mosaik_storage::internal::{Owner, permissions};

use super::legacy_id::LegacyId;
use crate::data_dir::{
    self,
    schema::{Record, Versioned, check_name, has_content},
    store_label::{About, Label, Labels, misplaced, store_id},
    store_lock::lock,
    unfinished::Unfinished,
};

/// The directory of one group's store within a data directory.
#[derive(Debug)]
pub(crate) struct StoreDir {
    /// The path of the data directory.
    data_dir: PathBuf,
    label: Label,
    about: About,
    former: LegacyId,
    labels: Arc<Labels>,
    types: Option<Arc<dyn Versioned>>,
    /// True if a peer has the collection, so that opening it does not create it.
    exists_elsewhere: bool,
}

/// Existing stores that may hold the data of a group whose own directory does not exist.
#[derive(Default)]
struct CandidateStores {
    /// Stores of groups with the same key.
    of_key: Vec<(Label, PathBuf)>,
    /// The names of stores that have no label.
    unlabelled: BTreeSet<GroupId>,
}

impl StoreDir {
    pub(crate) fn new(data_dir: PathBuf, former: LegacyId, labels: Arc<Labels>) -> Self {
        Self {
            data_dir,
            label: Label::new(&former.key, former.machine),
            about: About::default(),
            former,
            labels,
            types: None,
            exists_elsewhere: false,
        }
    }

    /// Sets the types of a collection.
    pub(crate) fn typed(self, types: Option<Arc<dyn Versioned>>, exists_elsewhere: bool) -> Self {
        Self { types, exists_elsewhere, ..self }
    }

    /// Sets the description to record in the store. Its name must not be a secret.
    pub(crate) fn described(self, about: About) -> Self {
        Self { about, ..self }
    }

    /// The directory of the store.
    pub(crate) fn path(&self) -> PathBuf {
        self.data_dir.join(self.label.name())
    }

    /// Scans the data directory for stores that may hold this group's data.
    fn others(&self) -> io::Result<CandidateStores> {
        let mut others = CandidateStores::default();
        let all = match fs::read_dir(&self.data_dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(others),
            all => all?,
        };
        for entry in all {
            let name = entry?.file_name();
            let path = || self.data_dir.join(&name);
            match self.labels.of(&self.data_dir, &name) {
                Some(label) if label.has_key_of(&self.label) && has_log(&path()) => {
                    others.of_key.push((label, path()));
                }
                Some(_) => {}
                None => others.unlabelled.extend(store_id(&name).filter(|_| has_log(&path()))),
            }
        }
        Ok(others)
    }

    /// Adopts this group's legacy store if it is one of `unlabelled`, and returns true if so.
    fn take_over(&self, unlabelled: &BTreeSet<GroupId>) -> io::Result<bool> {
        let exact = self.former.id();
        let found = if unlabelled.contains(&exact) {
            BTreeSet::from([exact])
        } else {
            self.former.recognize(unlabelled)
        };
        let mut names = found.iter();
        let Some(name) = names.next() else { return Ok(false) };
        if names.next().is_some() {
            let names: Vec<_> = found.iter().map(ToString::to_string).collect();
            return Err(misplaced(format!(
                "{} has several stores of this group that an earlier version wrote with different settings; keep the one with the data and move the others away: {}",
                self.data_dir.display(),
                names.join(", "),
            )));
        }
        self.adopt(&self.data_dir.join(name.to_string()))?;
        Ok(true)
    }

    /// Renames a store to this group's id.
    fn adopt(&self, from: &Path) -> io::Result<()> {
        let Some(lock) = lock(from)? else { return Err(io::ErrorKind::WouldBlock.into()) };
        // The record must be durable first: after a crash it is what explains the old label.
        if let Some(types) = &self.types {
            Record::updated(Record::read(from).as_ref(), &**types, from)?.write(from, true)?;
            Fsync::directory(from)?;
        }
        // Systems other than Unix cannot rename a directory with open files.
        let _lock = cfg!(unix).then_some(lock);
        let to = self.path();
        fs::rename(from, &to)?;
        let _ = Fsync::directory(&self.data_dir);
        tracing::info!(?from, ?to, "renamed a store directory of an older mosaik version");
        Ok(())
    }

    /// GRP-83: adopts the store that another version of the collection's types has written, and
    /// returns true. Otherwise leaves in `stores` only those whose types are unknown.
    fn take_over_version(&self, stores: &mut Vec<(Label, PathBuf)>) -> io::Result<bool> {
        let Some(types) = &self.types else { return Ok(false) };
        let (mut versions, mut others) = (Vec::new(), Vec::new());
        for (label, path) in std::mem::take(stores) {
            match Record::read(&path) {
                Some(record) if record.family == types.family() => versions.push(path),
                Some(_) => others.push(path),
                None if types.predecessors().contains(&label.machine()) => versions.push(path),
                None => stores.push((label, path)),
            }
        }
        match &versions[..] {
            [] => {}
            [path] => return self.adopt(path).map(|()| true),
            _ => {
                return Err(misplaced(format!(
                    "several stores hold versions of this collection: keep one and move the others \
                     away: {versions:?}"
                )));
            }
        }
        if !self.exists_elsewhere {
            others.retain(|path| has_content(path));
            others.iter().try_for_each(|path| check_name(&**types, path))?;
        }
        Ok(false)
    }

    /// Checks the collection's types against the store's record, and updates label and record.
    fn claim_version(&self, types: &dyn Versioned, path: &Path) -> io::Result<()> {
        let stored = Record::read(path).filter(|stored| stored.family == types.family());
        let record = Record::updated(stored.as_ref(), types, path)?;
        if stored.is_some() {
            self.label.replace(path)?;
        }
        self.label.claim(path)?;
        // A first record needs no sync, because every start repeats it.
        if stored.as_ref() != Some(&record)
            && let Err(error) = record.write(path, stored.is_some())
        {
            tracing::warn!(?path, %error, "cannot record the types of the collection");
        }
        Ok(())
    }

    /// Fails if an unlabelled legacy store is not in use: it may hold this group's data. A store of
    /// another group is renamed when that group is joined.
    fn check_unclaimed_stores(&self, unlabelled: &BTreeSet<GroupId>) -> io::Result<()> {
        let mut free = Vec::new();
        for name in unlabelled {
            if lock(&self.data_dir.join(name.to_string()))?.is_some() {
                free.push(name.to_string());
            }
        }
        if free.is_empty() {
            return Ok(());
        }
        Err(misplaced(format!(
            "{} has stores of an earlier version whose group is unknown: {}. If this group wrote one, start once with its original settings and state machine. Otherwise join the group that did, or move the stores away",
            self.data_dir.display(),
            free.join(", "),
        )))
    }

    /// Fails if this store, which has the same key but another state machine, is not in use: the
    /// application may expect its data.
    fn check_same_key_store(&self, label: &Label, path: &Path) -> io::Result<()> {
        if lock(path)?.is_none() {
            return Ok(());
        }
        if let Some(types) = &self.types {
            return Err(misplaced(format!(
                "{} holds data of this name that another state machine or type wrote, and has no \
                 record of its types to compare `{}` with. The data is unchanged; open it once with \
                 the previous types, or use `CollectionConfig::with_renamed_type` if one was renamed",
                path.display(),
                types.name(),
            )));
        }
        Err(misplaced(format!(
            "{} holds data of this group's key that another state machine wrote (its signature was \
             {}, now it is {}): join with that state machine, or start empty with a different key or directory",
            path.display(),
            Short(label.machine()),
            Short(self.label.machine()),
        )))
    }
}

impl Owner for StoreDir {
    /// Adopts the group's store if it has a former name. Fails with `WouldBlock` while that is in
    /// use, and with an explanation if it is unclear which store is this group's.
    fn settle(&self) -> io::Result<()> {
        data_dir::check_in_place(&self.data_dir)?;
        if fs::is_present(self.path()) {
            return Ok(());
        }
        // No node has checked a directory that only groups use.
        let checked = Unfinished::check(&self.data_dir);
        if let Some(warning) = checked.map_err(|why| misplaced(why.to_string()))? {
            tracing::warn!(group = self.about.name(), "{warning}");
        }
        let CandidateStores { mut of_key, unlabelled } = self.others()?;
        if self.take_over_version(&mut of_key)? {
            return Ok(());
        }
        if unlabelled.is_empty() || !self.take_over(&unlabelled)? {
            of_key.iter().try_for_each(|(label, path)| self.check_same_key_store(label, path))?;
            self.check_unclaimed_stores(&unlabelled)?;
        }
        Ok(())
    }

    fn claim(&self, path: &Path) -> io::Result<()> {
        permissions::restrict(path);
        match &self.types {
            Some(types) => self.claim_version(&**types, path)?,
            None => self.label.claim(path)?,
        }
        if let Err(error) = self.about.write(path) {
            tracing::debug!(?path, %error, "cannot record the name of the group");
        }
        Ok(())
    }

    fn note_begun(&self, path: &Path) {
        self.label.note_begun(path);
    }

    fn was_begun(&self, path: &Path) -> bool {
        self.label.was_begun(path)
    }
}

fn has_log(path: &Path) -> bool {
    let names = fs::read_dir(path).into_iter().flatten().flatten();
    names
        .into_iter()
        .any(|entry| entry.path().extension().is_some_and(|completion| completion == "wal"))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;

    use mosaik_os::internal::fs::File;
    use mosaik_proto::{
        groups::{ConsensusConfig, GroupKey},
        raft::Founders,
    };
    use mosaik_testkit::TempDir;

    use super::*;

    struct DataDir {
        path: Arc<TempDir>,
        labels: Arc<Labels>,
    }

    impl DataDir {
        fn new() -> Self {
            let path = Arc::new(TempDir::absent_in(std::env::temp_dir()));
            Self { path, labels: Arc::default() }
        }

        fn store_dir(&self, key: &str, machine: &str) -> StoreDir {
            let former = LegacyId {
                key: GroupKey::from_secret(key),
                machine: machine.into(),
                sync: "sync".into(),
                timing: ConsensusConfig::default(),
                founders: Founders::Anybody,
                validators: Vec::new(),
            };
            StoreDir::new(self.path.to_path_buf(), former, Arc::clone(&self.labels))
        }

        /// Creates a store in the way that the write-ahead log does.
        fn begin(&self, key: &str, machine: &str) -> io::Result<PathBuf> {
            let store_dir = self.store_dir(key, machine);
            store_dir.settle()?;
            fs::create_dir_all(store_dir.path())?;
            store_dir.claim(&store_dir.path())?;
            File::create(store_dir.path().join("1.wal"))?;
            Ok(store_dir.path())
        }
    }

    /// A node may create thousands of stores at its first start, so labels must be cached.
    #[test]
    fn a_label_is_read_once() {
        let data_dir = DataDir::new();
        for number in 0..50 {
            data_dir.begin(&format!("key {number}"), "machine").expect("a new store");
        }
        assert_eq!(data_dir.labels.reads.load(Relaxed), 49, "the last one was not looked at yet");
    }

    /// The label cache must not hide stores that another process has created or removed.
    #[test]
    fn the_label_cache_sees_created_and_removed_stores() {
        let (data_dir, mut other) = (DataDir::new(), DataDir::new());
        other.path.clone_from(&data_dir.path);
        data_dir.begin("a", "one").expect("a new store");
        data_dir.begin("b", "one").expect("a new store");
        let theirs = other.begin("c", "one").expect("another process has one");
        for key in ["a", "b", "c"] {
            let why = data_dir.begin(key, "two").expect_err("a store of the same key exists");
            assert!(why.to_string().contains("another state machine"), "{why}");
        }
        fs::remove_dir_all(theirs).expect("it is gone");
        data_dir.begin("c", "two").expect("no conflicting store is left");
    }
}
