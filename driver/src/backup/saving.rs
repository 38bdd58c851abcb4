//! Saves, verifies and lists backups without changing the data directory.

use std::{path::Path, time::UNIX_EPOCH};

use mosaik_proto::{host::fs, ids::GroupId, time::UnixMillis};

use super::{
    dir_reader::{self, Source},
    error::Error,
    file::{self, Writer},
    manifest::{GroupInfo, Manifest, Phase, Progress},
};
use crate::shared::data_dir;

/// Writes a backup of the data directory `dir` to `file`, and blocks until it is durable. The node
/// may be running.
///
/// The backup holds everything that was in the member's logs when the call began, including writes
/// that were not acknowledged yet. A follower may lag behind its cluster;
/// [`Network::backup`](crate::Network::backup) lets it catch up first.
///
/// The file appears atomically and is readable only by its owner. An earlier backup at that path is
/// replaced.
///
/// ```no_run
/// # use mosaik_driver::backup;
/// let manifest = backup::save("data", "monday.backup", |_| {})?;
/// println!("saved {} groups in {} bytes", manifest.groups.len(), manifest.bytes);
/// # Ok::<(), backup::Error>(())
/// ```
///
/// # Errors
/// [`Error::NoGroups`] if there is nothing to back up, [`Error::Store`] if a group's storage is
/// corrupt, and [`Error::NotABackup`] if `file` exists and is something else. A running node repairs
/// the storage of an open group in its background check, or at once in `Network::backup`.
pub fn save(
    dir: impl AsRef<Path>,
    file: impl AsRef<Path>,
    mut progress: impl FnMut(Progress),
) -> Result<Manifest, Error> {
    let dir = dir.as_ref();
    let (created, peer, sources) = (now(), data_dir::peer(dir), Source::all(dir)?);
    let mut writer = Writer::create(file.as_ref(), created, peer)?;
    let groups =
        dir_reader::read(&sources, Phase::Saving, &mut progress, &mut |item| writer.item(&item))?;
    if groups.iter().all(|group| group.lineage.is_none() && !group.eventual) {
        return Err(Error::NoGroups { dir: dir.to_owned() });
    }
    Ok(Manifest { created, peer, groups, bytes: writer.finish()? })
}

/// Checks every byte of a backup and describes its contents.
///
/// # Errors
/// [`Error::NotABackup`], [`Error::NewerFormat`], [`Error::Truncated`], [`Error::Corrupt`] or [`Error::Io`].
pub fn verify(
    file: impl AsRef<Path>,
    mut progress: impl FnMut(Progress),
) -> Result<Manifest, Error> {
    file::read(file.as_ref(), Phase::Verifying, &mut progress, &mut |_| Ok(()))
}

/// Describes the groups in a data directory, ordered by id. The node may be running.
///
/// # Errors
/// [`Error::Io`] if the directory cannot be read, and [`Error::Store`] if a group's log is corrupt.
pub fn list(dir: impl AsRef<Path>) -> Result<Vec<GroupInfo>, Error> {
    let sources = Source::all(dir.as_ref())?;
    sources.iter().filter_map(|source| describe(source.id, &source.path).transpose()).collect()
}

/// Describes one group's store. Returns `None` if it has no log.
pub(crate) fn describe(id: GroupId, path: &Path) -> Result<Option<GroupInfo>, Error> {
    let source = Source { id, path: path.to_owned() };
    let Some((header, mut scan)) = source.open()? else { return Ok(None) };
    let bytes = scan.snapshot.as_ref().map_or(0, |snapshot| snapshot.bytes());
    let mut group = GroupInfo { bytes, ..GroupInfo::new(&header) };
    while let Some(run) = scan.next_run().map_err(Error::store(path))? {
        group.append(&run, header.committed);
    }
    Ok(Some(group))
}

pub(super) fn now() -> UnixMillis {
    UnixMillis(fs::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64)
}
