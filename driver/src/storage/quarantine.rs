//! Keeps the files of a corrupt or rolled-back store under new names, for inspection.

use std::collections::BTreeSet;

use mosaik_proto::limits;

use super::{
    disk::{Disk, remove},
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
        let aside = format!("{name}.before-{next:016x}{ENDING}");
        match disk.rename(name, &aside) {
            Ok(()) => kept.push(aside),
            Err(error) => {
                tracing::warn!(name, %error, "cannot rename a file of the replaced store; it is ignored")
            }
        }
    }
    if !kept.is_empty() {
        tracing::warn!(files = ?kept, "the store was corrupt or rolled back; its files were renamed and kept for inspection");
        bound(disk);
    }
    if let Err(error) = disk.sync_names() {
        tracing::warn!(%error, "cannot sync the directory after renaming the replaced store's files");
    }
}

/// Deletes the oldest quarantined stores, keeping [`limits::STORES_SET_ASIDE`].
fn bound(disk: &dyn Disk) {
    let Ok(names) = disk.list() else { return };
    let store_of = |name: &str| {
        let (_, store) = name.strip_suffix(ENDING)?.rsplit_once(".before-")?;
        u64::from_str_radix(store, 16).ok()
    };
    let stores: BTreeSet<u64> = names.iter().filter_map(|name| store_of(name)).collect();
    let kept: BTreeSet<u64> = stores.into_iter().rev().take(limits::STORES_SET_ASIDE).collect();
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
