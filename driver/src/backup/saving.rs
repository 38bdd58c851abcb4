//! Saves, verifies and lists backups without changing the data directory.

use std::{
    io,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use mosaik_os::internal::fs;
use mosaik_proto::{PeerId, ids::GroupId, time::UnixMillis};

use super::{
    dir_reader::{Items, Source},
    error::Error,
    file::{self, Encoder, Writer},
    manifest::{GroupInfo, Manifest, Phase, Progress},
};
use crate::data_dir;

/// Writes a backup of the data directory `dir` to `file`, and blocks until it is durable. The node
/// may be running.
///
/// The backup holds everything that was in the member's logs when the call began, including writes
/// that were not acknowledged yet. A follower may lag behind its cluster;
/// [`Network::backup`](crate::Network::backup) lets it catch up first.
///
/// The file appears atomically and is readable only by its owner. An earlier backup at that path is
/// replaced, and on Unix passes on its owner, group and mode.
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
    save_groups(dir.as_ref(), None, file.as_ref(), &mut progress)
}

/// Like [`save`], for only these groups if any are given.
pub fn save_groups(
    dir: &Path,
    groups: Option<&[GroupId]>,
    file: &Path,
    progress: &mut dyn FnMut(Progress),
) -> Result<Manifest, Error> {
    save_judged(dir, groups, file, progress, |_| false)
}

/// Like [`save_groups`], but a backup that `is_stale` does not replace an earlier one.
pub(crate) fn save_judged(
    dir: &Path,
    groups: Option<&[GroupId]>,
    file: &Path,
    progress: &mut dyn FnMut(Progress),
    is_stale: impl FnOnce(&Manifest) -> bool,
) -> Result<Manifest, Error> {
    let mut saving = Saving::of_groups(dir, groups)?;
    let mut writer = Writer::create(file)?;
    while let Some(part) = saving.next_part()? {
        progress(saving.progress());
        writer.write(&part)?;
    }
    let manifest = saving.into_manifest();
    let name = writer.finish(is_stale(&manifest))?;
    if name == file { Ok(manifest) } else { Err(Error::Stale { file: name }) }
}

/// Produces the bytes of a backup on demand, so that no thread waits for a slow receiver. Its
/// methods block.
#[derive(derive_more::Debug)]
#[debug("Saving {{ .. }}")]
pub struct Saving {
    dir: PathBuf,
    created: UnixMillis,
    peer: Option<PeerId>,
    items: Items,
    /// `None` once the backup is complete.
    encoder: Option<Encoder>,
    bytes: u64,
}

impl Saving {
    /// Lists the groups of a data directory.
    pub fn begin(dir: &Path) -> Result<Self, Error> {
        Self::of_groups(dir, None)
    }

    fn of_groups(dir: &Path, groups: Option<&[GroupId]>) -> Result<Self, Error> {
        // Some groups would be missing from the backup.
        if data_dir::atomic_swap::is_committed(dir) {
            let error = io::Error::other("a restore or recovery has not finished");
            return Err(Error::Interrupted { dir: dir.to_owned(), error });
        }
        let created = now();
        let peer = data_dir::peer(dir);
        let mut sources = Source::all(dir)?;
        sources.retain(|source| groups.is_none_or(|groups| groups.contains(&source.id)));
        let items = Items::new(&sources, Phase::Saving);
        let encoder = Some(Encoder::new(created, peer));
        Ok(Self { dir: dir.to_owned(), created, peer, items, encoder, bytes: 0 })
    }

    /// Returns the next bytes, or `None` after the last. A backup that fails lacks its last frame.
    pub fn next_part(&mut self) -> Result<Option<Vec<u8>>, Error> {
        let Some(encoder) = &mut self.encoder else { return Ok(None) };
        let item = self.items.next_item()?;
        let part = encoder.encode(item.as_ref()).map_err(Error::io(&self.dir))?;
        if item.is_none() {
            let groups = &self.items.summary.groups;
            if groups.iter().all(|group| group.lineage.is_none() && !group.eventual) {
                return Err(Error::NoGroups { dir: self.dir.clone() });
            }
            self.encoder = None;
        }
        self.bytes += part.len() as u64;
        Ok(Some(part))
    }

    /// Returns how much has been read.
    pub const fn progress(&self) -> Progress {
        self.items.progress
    }

    /// Returns the description of what has been saved.
    pub fn into_manifest(self) -> Manifest {
        let Self { created, peer, items, bytes, .. } = self;
        Manifest { created, peer, groups: items.summary.groups, bytes }
    }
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
pub fn describe(id: GroupId, path: &Path) -> Result<Option<GroupInfo>, Error> {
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
