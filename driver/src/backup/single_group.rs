//! Checks the restore of one group into a directory that keeps its others (STORE-73).
//!
//! The restored group is a new cluster. Its predecessor has to be deleted first, or the two would meet
//! as a split brain. A cluster that programs have begun since gives way if it has no content (STORE-96).

use std::path::Path;

use mosaik_proto::{groups::Tombstone, ids::GroupId, time::UnixMillis};
use mosaik_storage::internal::Directory;

use super::{
    dir_reader::{self, Source},
    error::Error,
    manifest::{GroupInfo, Manifest, Phase},
};
use crate::{
    data_dir::{
        self, schema::has_content, store_label::About, store_removal,
        tombstone_file::StoredTombstones,
    },
    storage::StoreError,
};

/// Finds the group of a backup that has this name or id.
pub(super) fn find<'a>(manifest: &'a Manifest, name: &str) -> Result<&'a GroupInfo, Error> {
    let groups = manifest.groups.iter().filter(|group| group.lineage.is_some() || group.eventual);
    let is_named =
        |group: &&GroupInfo| group.name.as_deref() == Some(name) || group.id.to_string() == name;
    let found: Vec<_> = groups.filter(is_named).collect();
    match found[..] {
        [group] => Ok(group),
        [] => Err(Error::NotInBackup { name: name.to_owned() }),
        _ => Err(Error::AmbiguousGroup {
            name: name.to_owned(),
            groups: found.iter().map(|group| group.id).collect(),
        }),
    }
}

/// Returns the stores of `dir` that would hide the restored group. A change of types renames the store of
/// a Raft group, so that includes one of the same name which the backup does not know.
pub(super) fn predecessors(
    manifest: &Manifest,
    group: &GroupInfo,
    dir: &Path,
) -> Result<Vec<Source>, Error> {
    let is_renamed = |source: &Source| {
        let about = About::read(&source.path);
        !group.eventual
            && !about.is_eventual()
            && group.name.is_some()
            && about.name() == group.name.as_deref()
            && manifest.groups.iter().all(|saved| saved.id != source.id)
    };
    let mut sources = Source::all(dir)?;
    sources.retain(|source| source.id == group.id || is_renamed(source));
    Ok(sources)
}

/// Checks that the restored group will not meet its predecessor.
pub(super) fn check(
    manifest: &Manifest,
    group: &GroupInfo,
    dir: &Path,
    replace: bool,
) -> Result<(), Error> {
    let sources = predecessors(manifest, group, dir)?;
    let dir = dir.to_owned();
    // An eventual collection cannot be deleted, and merges with its other members.
    if group.eventual {
        return if replace || sources.is_empty() { Ok(()) } else { Err(Error::NotEmpty { dir }) };
    }
    let is_deleted = is_deleted(manifest, group, &dir)?;
    for source in sources {
        let path = source.path.clone();
        let stored =
            match dir_reader::read(&[source], Phase::Verifying, &mut |_| {}, &mut |_| Ok(())) {
                // A member whose copy is corrupt may be unable to delete the group.
                Err(Error::Store { error: StoreError::Damaged { .. }, .. }) if replace => continue,
                stored => stored?,
            };
        if let Some(live) = stored.iter().find(|stored| !stored.last.is_zero())
            && (!is_deleted || has_content(&path))
        {
            return Err(Error::NotDeleted { dir, group: live.id });
        }
    }
    let is_unused = !data_dir::has_data(&dir).map_err(Error::io(&dir))?;
    if replace || is_unused || is_deleted {
        return Ok(());
    }
    Err(Error::NoDeletionRecord { dir, group: group.id })
}

/// Returns true if `dir` has a tombstone of the group, and no sign of a generation after it.
fn is_deleted(manifest: &Manifest, group: &GroupInfo, dir: &Path) -> Result<bool, Error> {
    let forgotten = store_removal::last_set_aside(dir, group.id).map_err(Error::io(dir))?;
    Ok(tombstones(dir, group.id).iter().any(|tombstone| {
        let follows_backup =
            Some(tombstone.lineage) == group.lineage || tombstone.at >= manifest.created;
        follows_backup && forgotten.is_none_or(|time_ms| time_ms < tombstone.at.0)
    }))
}

fn tombstones(dir: &Path, group: GroupId) -> Vec<Tombstone> {
    let mut tombstones = StoredTombstones::load(&Directory::read_only(dir)).tombstones;
    tombstones.retain(|tombstone| tombstone.ids.contains(&group));
    tombstones
}

/// Returns a time that, in microseconds, exceeds all indexes of the deleted group, if `dir` has its tombstone.
pub(super) fn time_after_deletion(dir: &Path, group: GroupId) -> Option<UnixMillis> {
    let own = tombstones(dir, group).into_iter();
    own.map(|tombstone| UnixMillis(tombstone.claim().floor() / 1_000 + 1)).max()
}
