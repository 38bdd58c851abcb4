//! The place of a group's store below a data directory.
//!
//! ```text
//! data/
//! ├── 5f0c…/          a group's store: its id is the name
//! │   ├── group       whose it is, in words
//! │   ├── lock
//! │   └── 0…01.wal …
//! └── a91b…/          another one's
//! ```
//!
//! The first release named stores by an id that had every setting in it. Such a store is found by trying
//! what its id can have been made of ([`Former`]), and renamed in one step: a crash leaves it under one
//! name or the other, and the next start finds either.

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
        }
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
        let (from, to) = (self.home.join(name.to_string()), self.path());
        let Some(lock) = lock(&from)? else { return Err(io::ErrorKind::WouldBlock.into()) };
        // Systems other than Unix cannot rename a directory with open files.
        let _lock = cfg!(unix).then_some(lock);
        fs::rename(&from, &to)?;
        let _ = sync_directory(&self.home);
        tracing::info!(?from, ?to, "a group's store of an earlier version has its name of today");
        Ok(true)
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
        let Others { of_key, unnamed } = self.others()?;
        if unnamed.is_empty() || !self.take_over(&unnamed)? {
            of_key.iter().try_for_each(|(label, path)| self.compare(label, path))?;
            self.doubt(&unnamed)?;
        }
        Ok(())
    }

    fn claim(&self, path: &Path) -> io::Result<()> {
        self.label.claim(path)?;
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
