//! Keeps the files of a corrupt or rolled-back store under new names, for inspection and recovery.

use std::{collections::BTreeSet, io};

use mosaik_proto::limits;

use super::{
    disk::{Disk, DiskFile, remove},
    segment::is_ours,
};

const ENDING: &str = ".damaged";

/// Renames the files of a store that is replaced by one starting at segment `next`. A file that
/// cannot be renamed stays in place and is ignored.
pub(super) fn set_aside<'a>(disk: &dyn Disk, names: impl Iterator<Item = &'a String>, next: u64) {
    let mut kept = Vec::new();
    for name in names.filter(|name| is_ours(name)) {
        if name.ends_with(".tmp") {
            remove(disk, name);
            continue;
        }
        let aside = name_aside(name, next);
        match disk.rename(name, &aside) {
            Ok(()) => kept.push(aside),
            Err(error) => {
                tracing::warn!(name, %error, "cannot rename a file of the replaced store; it is ignored")
            }
        }
    }
    if !kept.is_empty() {
        tracing::warn!(files = ?kept, "the store was corrupt or rolled back; its files were renamed and kept. If no other member has its data, `mosaik recover` continues from their intact part");
    }
    if let Err(error) = disk.sync_names() {
        tracing::warn!(%error, "cannot sync the directory after renaming the replaced store's files");
    }
}

/// Deletes the quarantined stores, except the last [`limits::STORES_SET_ASIDE`] and the one that
/// `spare` chooses.
pub(super) fn bound(disk: &dyn Disk, spare: fn(&dyn Disk) -> Option<SetAside<'_>>) {
    let Ok(names) = disk.list() else { return };
    let store_of = |name: &str| parse(name).map(|(_, store)| store);
    let stores = numbers(&names);
    if stores.len() <= limits::STORES_SET_ASIDE {
        return;
    }
    let Some(spared) = spare(disk) else { return };
    let recent = stores.into_iter().rev().take(limits::STORES_SET_ASIDE);
    let kept: BTreeSet<u64> = recent.chain([spared.store]).collect();
    for name in &names {
        if store_of(name).is_some_and(|store| !kept.contains(&store)) {
            tracing::warn!(
                name,
                "deleting a file of an old corrupt store; only the most recent ones are kept"
            );
            remove(disk, name);
        }
    }
}

/// Returns the numbers of the quarantined stores among these files.
pub(super) fn numbers(names: &[String]) -> BTreeSet<u64> {
    names.iter().filter_map(|name| parse(name)).map(|(_, store)| store).collect()
}

fn name_aside(name: &str, next: u64) -> String {
    format!("{name}.before-{next:016x}{ENDING}")
}

/// Returns the original name of a file that was set aside, and the number of its store.
fn parse(name: &str) -> Option<(&str, u64)> {
    let (original, store) = name.strip_suffix(ENDING)?.rsplit_once(".before-")?;
    Some((original, u64::from_str_radix(store, 16).ok()?))
}

/// A read-only view of a store that was set aside, with the original names of its files.
#[derive(Debug)]
pub(super) struct SetAside<'a> {
    disk: &'a dyn Disk,
    store: u64,
}

impl<'a> SetAside<'a> {
    /// Returns the stores that were set aside, oldest first.
    pub(super) fn all(disk: &'a dyn Disk) -> impl Iterator<Item = Self> {
        numbers(&disk.list().unwrap_or_default()).into_iter().map(move |store| Self { disk, store })
    }
}

impl Disk for SetAside<'_> {
    fn list(&self) -> io::Result<Vec<String>> {
        let names = self.disk.list()?;
        let own =
            names.iter().filter_map(|name| parse(name)).filter(|(_, store)| *store == self.store);
        Ok(own.map(|(name, _)| name.to_owned()).collect())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        // Hints are not renamed. Their checksums show which store they belong to.
        if is_ours(name) {
            self.disk.open(&name_aside(name, self.store))
        } else {
            self.disk.open(name)
        }
    }

    fn lock(&mut self) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn create(&self, _: &str) -> io::Result<Box<dyn DiskFile>> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_names(&self) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
