//! The place of a group's store below a data directory.
//!
//! ```text
//! data/
//! ├── 5f0c…/          a group's store: its id is the name
//! │   ├── group       whose it is, in words
//! │   ├── lock
//! │   ├── schema      the types of a collection
//! │   └── 0…01.wal …
//! └── a91b…/          another one's
//! ```
//!
//! The first release named stores by an id that had every setting in it. Such a store is found by trying
//! what its id can have been made of ([`Former`]), and renamed in one step: a crash leaves it under one
//! name or the other, and the next start finds either. The same happens to the store of a collection
//! whose types have changed compatibly.

use std::{
    collections::BTreeSet,
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use mosaik_proto::{NetworkId, Short, ids::GroupId};

use super::{
    former::Former,
    label::{About, Label, Labels, misplaced, store_id},
    versions::{Record, Versioned, has_commands},
};
use crate::storage::{
    Wal,
    directory::{LOCK, Owner, sync_directory},
};

/// A group's part of a data directory.
#[derive(Debug)]
pub(crate) struct Place {
    /// The data directory.
    home: PathBuf,
    label: Label,
    about: About,
    former: Former,
    labels: Arc<Labels>,
    types: Option<Arc<dyn Versioned>>,
}

/// Other stores that a new group may be meant to have.
#[derive(Default)]
struct Others {
    /// Stores of the same key.
    of_key: Vec<(Label, PathBuf)>,
    /// The names of those that do not say whose they are.
    unnamed: BTreeSet<GroupId>,
}

impl Place {
    pub(crate) fn new(home: PathBuf, former: Former, labels: Arc<Labels>) -> Self {
        Self {
            home,
            label: Label::new(&former.key, former.machine),
            about: About::default(),
            former,
            labels,
            types: None,
        }
    }

    /// Sets the types of a collection.
    pub(crate) fn typed(self, types: Option<Arc<dyn Versioned>>) -> Self {
        Self { types, ..self }
    }

    /// Sets the network and the declared name to record in the store. The name must not be a secret.
    pub(crate) fn described(self, network: NetworkId, name: Option<&str>) -> Self {
        let name = name.map(str::to_owned);
        Self { about: About { network: Some(network), name }, ..self }
    }

    /// The group's store, which need not exist yet.
    pub(crate) fn into_store(self) -> Wal {
        Wal::new(self.path()).owned_by(Box::new(self))
    }

    /// The directory of the store.
    fn path(&self) -> PathBuf {
        self.home.join(self.label.name())
    }

    /// The other stores in the data directory that this group may be meant to have.
    fn others(&self) -> io::Result<Others> {
        let mut others = Others::default();
        let all = match fs::read_dir(&self.home) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(others),
            all => all?,
        };
        for entry in all {
            let name = entry?.file_name();
            let path = || self.home.join(&name);
            match self.labels.of(&self.home, &name) {
                Some(label) if label.has_key_of(&self.label) && has_log(&path()) => {
                    others.of_key.push((label, path()));
                }
                Some(_) => {}
                None => others.unnamed.extend(store_id(&name).filter(|_| has_log(&path()))),
            }
        }
        Ok(others)
    }

    /// Takes over the store of the first release that is this group's, if one of these is. True if
    /// so.
    fn take_over(&self, unnamed: &BTreeSet<GroupId>) -> io::Result<bool> {
        let exact = self.former.id();
        let found = if unnamed.contains(&exact) {
            BTreeSet::from([exact])
        } else {
            self.former.recognize(unnamed)
        };
        let mut names = found.iter();
        let Some(name) = names.next() else { return Ok(false) };
        if names.next().is_some() {
            let names: Vec<_> = found.iter().map(ToString::to_string).collect();
            return Err(misplaced(format!(
                "{} has several stores of this group, from before settings were no part of its name: \
                 keep the one with the data and move the others away: {}",
                self.home.display(),
                names.join(", "),
            )));
        }
        self.adopt(&self.home.join(name.to_string()))?;
        Ok(true)
    }

    /// Renames a store to this group's id.
    fn adopt(&self, from: &Path) -> io::Result<()> {
        let Some(lock) = lock(from)? else { return Err(io::ErrorKind::WouldBlock.into()) };
        // The record must be durable first: after a crash it is what explains the old label.
        if let Some(types) = &self.types {
            Record::updated(Record::read(from).as_ref(), &**types, from)?.write(from, true)?;
            sync_directory(from)?;
        }
        // Systems other than Unix cannot rename a directory with open files.
        let _lock = cfg!(unix).then_some(lock);
        let to = self.path();
        fs::rename(from, &to)?;
        let _ = sync_directory(&self.home);
        tracing::info!(?from, ?to, "renamed the store of an earlier version");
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
                Some(record) => others.push((record.name, path)),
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
        for (stored, path) in others.iter().filter(|(_, path)| has_commands(path)) {
            tracing::warn!(
                collection = self.about.name.as_deref(),
                opened = types.name(),
                stored,
                ?path,
                "opening an empty collection beside stored data of the same name and another type; \
                 if the type was renamed, use `CollectionConfig::with_renamed_type`"
            );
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

    /// Refuses to begin with nothing beside stores of the first release that do not say whose they
    /// are: the group may be meant to have one. Any other owner takes its store over when its group
    /// is joined.
    fn doubt(&self, unnamed: &BTreeSet<GroupId>) -> io::Result<()> {
        let mut free = Vec::new();
        for name in unnamed {
            if lock(&self.home.join(name.to_string()))?.is_some() {
                free.push(name.to_string());
            }
        }
        if free.is_empty() {
            return Ok(());
        }
        Err(misplaced(format!(
            "{} has data of an earlier version that does not say of which group: {}. If this group wrote it, \
             start once with the settings and the state machine of then; if another did, join that one, or move \
             it away",
            self.home.display(),
            free.join(", "),
        )))
    }

    /// Refuses to begin with nothing beside data of the same key, which this group may be meant to
    /// have, unless both are in use.
    fn compare(&self, label: &Label, path: &Path) -> io::Result<()> {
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
             {}, now it is {}): join with that machine, or begin anew with another key or directory",
            path.display(),
            Short(label.machine()),
            Short(self.label.machine()),
        )))
    }
}

impl Owner for Place {
    /// Takes over the store that an earlier version left under another name. Blocks while that is
    /// in use; refuses if it cannot be told which store is meant.
    fn settle(&self) -> io::Result<()> {
        if self.path().exists() {
            return Ok(());
        }
        let Others { mut of_key, unnamed } = self.others()?;
        if self.take_over_version(&mut of_key)? {
            return Ok(());
        }
        if unnamed.is_empty() || !self.take_over(&unnamed)? {
            of_key.iter().try_for_each(|(label, path)| self.compare(label, path))?;
            self.doubt(&unnamed)?;
        }
        Ok(())
    }

    fn claim(&self, path: &Path) -> io::Result<()> {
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
    names.into_iter().any(|entry| entry.path().extension().is_some_and(|ending| ending == "wal"))
}

/// The lock of a store, unless somebody uses it.
pub(crate) fn lock(path: &Path) -> io::Result<Option<File>> {
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path.join(LOCK))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;

    use mosaik_proto::{
        Digest,
        groups::{ConsensusConfig, GroupKey},
        raft::Founders,
    };

    use super::*;

    struct Home {
        path: PathBuf,
        labels: Arc<Labels>,
    }

    impl Home {
        fn new() -> Self {
            let path = std::env::temp_dir().join(format!("mosaik-places-{}", Digest::random()));
            Self { path, labels: Arc::default() }
        }

        fn place(&self, key: &str, machine: &str) -> Place {
            let former = Former {
                key: GroupKey::from_secret(key),
                machine: machine.into(),
                sync: "sync".into(),
                timing: ConsensusConfig::default(),
                founders: Founders::Anybody,
                validators: Vec::new(),
            };
            Place::new(self.path.clone(), former, Arc::clone(&self.labels))
        }

        /// Begins a store, as its log does.
        fn begin(&self, key: &str, machine: &str) -> io::Result<PathBuf> {
            let place = self.place(key, machine);
            place.settle()?;
            fs::create_dir_all(place.path())?;
            place.claim(&place.path())?;
            File::create(place.path().join("1.wal"))?;
            Ok(place.path())
        }
    }

    impl Drop for Home {
        fn drop(&mut self) {
            let _ = fs::remove_dir_all(&self.path);
        }
    }

    /// A node may have thousands of stores, which all begin at its first start.
    #[test]
    fn a_label_is_read_once() {
        let home = Home::new();
        for number in 0..50 {
            home.begin(&format!("key {number}"), "machine").expect("a new store");
        }
        assert_eq!(home.labels.reads.load(Relaxed), 49, "the last one was not looked at yet");
    }

    /// What is known of a store that is gone, or that others made meanwhile, misleads nobody.
    #[test]
    fn what_is_there_counts_and_not_what_was() {
        let (home, mut other) = (Home::new(), Home::new());
        other.path.clone_from(&home.path);
        home.begin("a", "one").expect("a new store");
        home.begin("b", "one").expect("a new store");
        let theirs = other.begin("c", "one").expect("another process has one");
        for key in ["a", "b", "c"] {
            let why = home.begin(key, "two").expect_err("it may be meant to have that data");
            assert!(why.to_string().contains("another state machine"), "{why}");
        }
        fs::remove_dir_all(theirs).expect("it is gone");
        home.begin("c", "two").expect("nothing is in its way");
    }
}
