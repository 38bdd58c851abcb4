//! The backup file: a preamble, then frames whose checksums cover everything before them (STORE-25).

use std::{
    io::{self, BufWriter, Read, Seek as _, Write},
    mem,
    path::{Path, PathBuf},
};

use mosaik_os::internal::{
    Fsync,
    fs::{self, File},
};
use mosaik_proto::{Digest, PeerId, Short, ids::GroupId, limits, time::UnixMillis, wire};
use serde::de::DeserializeOwned;

use super::{
    error::Error,
    item::Item,
    manifest::{Manifest, Phase, Progress, Summary},
};

const MAGIC: [u8; 8] = *b"mosaik-B";
const VERSION: u32 = 1;
const CHECK: usize = 16;
/// The size of one read of a backup file.
const READ_BYTES: usize = 64 * 1024;
/// The bytes after which a backup is synced, so that no log on its disk waits for long.
const SYNC_BYTES: usize = 2 * 1024 * 1024;
/// The upper bound for log indexes in a backup. No real log reaches it, and sums below it cannot
/// overflow.
const INDEX_END: u64 = 1 << 62;

/// Turns items into the bytes of a backup.
pub(super) struct Encoder {
    /// The bytes that have not been returned yet.
    pending: Vec<u8>,
    chain: [u8; 32],
}

impl Encoder {
    pub(super) fn new(created: UnixMillis, peer: Option<PeerId>) -> Self {
        let mut encoder = Self { pending: MAGIC.to_vec(), chain: [0; 32] };
        encoder.frame(&wire::encode(&VERSION));
        encoder.frame(&wire::encode(&(created, peer)));
        encoder
    }

    /// Returns the bytes up to the end of this item. `None` ends the backup.
    pub(super) fn encode(&mut self, item: Option<&Item>) -> io::Result<Vec<u8>> {
        let payload = wire::encode(&item);
        if payload.len() > limits::BACKUP_FRAME {
            return Err(io::Error::other("a log entry is too large for a backup"));
        }
        self.frame(&payload);
        Ok(mem::take(&mut self.pending))
    }

    fn frame(&mut self, payload: &[u8]) {
        self.chain = blake3::keyed_hash(&self.chain, payload).into();
        let length = (payload.len() as u32).to_le_bytes();
        self.pending.reserve(length.len() + payload.len() + CHECK);
        self.pending.extend_from_slice(&length);
        self.pending.extend_from_slice(payload);
        self.pending.extend_from_slice(&self.chain[..CHECK]);
    }
}

/// A backup under a temporary name. Dropping it unfinished removes the file.
#[derive(derive_more::Debug)]
#[debug("Writer {{ .. }}")]
pub struct Writer<'a> {
    path: &'a Path,
    temporary: PathBuf,
    file: BufWriter<File>,
    unsynced_bytes: usize,
}

impl<'a> Writer<'a> {
    /// Creates the temporary file for a backup at `path`.
    pub fn create(path: &'a Path) -> Result<Self, Error> {
        check_replaceable(path)?;
        let temporary = path.with_added_extension(format!("{}.tmp", Short(Digest::random())));
        let mut options = File::options();
        let file = options
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&temporary)
            .map_err(Error::io(path))?;
        Ok(Self { path, temporary, file: BufWriter::new(file), unsynced_bytes: 0 })
    }

    /// Appends bytes.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let failed = Error::io(self.path);
        self.file.write_all(bytes).map_err(failed)?;
        self.unsynced_bytes += bytes.len();
        if self.unsynced_bytes >= SYNC_BYTES {
            self.file.get_ref().sync_data().map_err(failed)?;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }

    /// Makes the backup durable, and returns its name. One that may be stale can have less than an
    /// earlier backup at its path, so it is saved beside that (STORE-24).
    pub fn finish(mut self, is_stale: bool) -> Result<PathBuf, Error> {
        let failed = Error::io(self.path);
        let mut name = self.path.to_owned();
        if is_stale && fs::is_present(&name) {
            name.add_extension("stale");
            check_replaceable(&name)?;
        }
        self.file.flush().map_err(failed)?;
        if !self.file.get_ref().take_access_of(self.path).map_err(failed)? {
            tracing::warn!(
                file = ?self.path,
                "the new backup could not keep the owner, group or mode of the file that it replaces; \
                 check who needs to read it"
            );
        }
        self.file.get_ref().sync_all().map_err(failed)?;
        fs::rename(&self.temporary, &name).map_err(failed)?;
        sync_name(&name, Fsync::directory).map(|()| name)
    }
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.temporary);
    }
}

/// Makes the name of a finished backup durable by calling `sync` on its directory.
fn sync_name(file: &Path, sync: impl FnOnce(&Path) -> io::Result<()>) -> Result<(), Error> {
    match file.parent().map_or(Ok(()), sync) {
        // A directory can be writable without being readable, which a sync needs.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        synced => synced.map_err(|error| Error::NotDurable { file: file.to_owned(), error }),
    }
}

fn check_replaceable(path: &Path) -> Result<(), Error> {
    let is_replaceable = is_replaceable(path).map_err(Error::io(path))?;
    is_replaceable.ok_or_else(|| Error::NotABackup { file: path.to_owned() })
}

/// True if the path is free, an empty file or a backup. A mistyped path must not destroy anything else.
fn is_replaceable(path: &Path) -> io::Result<bool> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        metadata => {
            Ok(metadata?.is_file()
                && MAGIC.starts_with(&read_up_to(File::open(path)?, MAGIC.len())?))
        }
    }
}

fn read_up_to(from: impl Read, count: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(count);
    from.take(count as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Passes the items of a backup to `sink`. The file is known to be complete only when this returns.
pub(super) fn read(
    path: &Path,
    phase: Phase,
    progress: &mut dyn FnMut(Progress),
    sink: &mut dyn FnMut(Item) -> Result<(), Error>,
) -> Result<Manifest, Error> {
    let metadata = fs::metadata(path).map_err(Error::io(path))?;
    metadata.is_file().ok_or_else(|| Error::NotABackup { file: path.to_owned() })?;
    let total = metadata.len();
    let mut file = File::open(path).map_err(Error::io(path))?;
    // On macOS and the BSDs, all who open `/dev/fd/N` share one position.
    file.rewind().map_err(Error::io(path))?;
    let mut parser = Parser::new(path);
    loop {
        let bytes = read_up_to(&mut file, READ_BYTES).map_err(Error::io(path))?;
        if bytes.is_empty() {
            break;
        }
        parser.parse(&bytes, &mut |item, done| {
            sink(item)?;
            progress(Progress { phase, done, total });
            Ok(())
        })?;
    }
    let manifest = parser.finish()?;
    progress(Progress { phase, done: total, total });
    Ok(manifest)
}

/// Takes an item, and the offset of its end.
type Sink<'a> = dyn FnMut(Item, u64) -> Result<(), Error> + 'a;

/// Checks a backup that arrives in pieces of any size. It holds at most one frame and one piece.
#[derive(derive_more::Debug)]
#[debug("Parser {{ .. }}")]
pub struct Parser<'a> {
    /// The name of the backup in errors.
    path: &'a Path,
    /// The start of an incomplete frame.
    pending: Vec<u8>,
    /// The offset of the next frame.
    offset: u64,
    chain: [u8; 32],
    stage: Stage,
    summary: Summary,
    order: Order,
}

/// What a parser expects next.
#[derive(Clone, Copy)]
enum Stage {
    Magic,
    Version,
    Origin,
    Item { created: UnixMillis, peer: Option<PeerId> },
    Nothing { created: UnixMillis, peer: Option<PeerId> },
}

impl<'a> Parser<'a> {
    /// Begins a backup, which errors call `path`.
    pub fn new(path: &'a Path) -> Self {
        Self {
            path,
            pending: Vec::new(),
            offset: 0,
            chain: [0; 32],
            stage: Stage::Magic,
            summary: Summary::default(),
            order: Order::default(),
        }
    }

    /// Checks the next bytes.
    pub fn check(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.parse(bytes, &mut |_, _| Ok(()))
    }

    /// Fails unless the backup is complete.
    pub fn finish(self) -> Result<Manifest, Error> {
        let Stage::Nothing { created, peer } = self.stage else {
            return Err(Error::Truncated { file: self.path.to_owned() });
        };
        Ok(Manifest { created, peer, groups: self.summary.groups, bytes: self.offset })
    }

    fn parse(&mut self, bytes: &[u8], sink: &mut Sink<'_>) -> Result<(), Error> {
        let mut pending = mem::take(&mut self.pending);
        pending.extend_from_slice(bytes);
        let mut start = 0;
        while let Some(used) = self.step(&pending[start..], sink)? {
            start += used;
            self.offset += used as u64;
        }
        pending.drain(..start);
        self.pending = pending;
        Ok(())
    }

    /// Consumes the magic or one frame, and returns its size. Returns `None` if it is incomplete.
    fn step(&mut self, bytes: &[u8], sink: &mut Sink<'_>) -> Result<Option<usize>, Error> {
        let used = match self.stage {
            Stage::Magic => {
                if !MAGIC.starts_with(&bytes[..bytes.len().min(MAGIC.len())]) {
                    return Err(Error::NotABackup { file: self.path.to_owned() });
                }
                if bytes.len() < MAGIC.len() {
                    return Ok(None);
                }
                self.stage = Stage::Version;
                MAGIC.len()
            }
            Stage::Version => {
                let Some((version, used)) = self.frame(bytes)? else { return Ok(None) };
                if version != VERSION {
                    return Err(Error::NewerFormat { file: self.path.to_owned(), version });
                }
                self.stage = Stage::Origin;
                used
            }
            Stage::Origin => {
                let Some(((created, peer), used)) = self.frame(bytes)? else { return Ok(None) };
                self.stage = Stage::Item { created, peer };
                used
            }
            Stage::Item { created, peer } => {
                let Some((item, used)) = self.frame::<Option<Item>>(bytes)? else {
                    return Ok(None);
                };
                match item {
                    Some(item) if !self.order.admits(&item) => return Err(self.corrupt()),
                    Some(item) => {
                        self.summary.add(&item);
                        sink(item, self.offset + used as u64)?;
                    }
                    None => self.stage = Stage::Nothing { created, peer },
                }
                used
            }
            Stage::Nothing { .. } if bytes.is_empty() => return Ok(None),
            Stage::Nothing { .. } => return Err(self.corrupt()),
        };
        Ok(Some(used))
    }

    /// Returns the value and the size of the frame at the start of `bytes`, if it is complete.
    fn frame<T: DeserializeOwned>(&mut self, bytes: &[u8]) -> Result<Option<(T, usize)>, Error> {
        let Some((prefix, rest)) = bytes.split_first_chunk() else { return Ok(None) };
        let length = u32::from_le_bytes(*prefix) as usize;
        (length <= limits::BACKUP_FRAME).ok_or_else(|| self.corrupt())?;
        let Some(frame) = rest.get(..length + CHECK) else { return Ok(None) };
        let (payload, check) = frame.split_at(length);
        self.chain = blake3::keyed_hash(&self.chain, payload).into();
        (*check == self.chain[..CHECK]).ok_or_else(|| self.corrupt())?;
        let value = wire::decode(payload).map_err(|_| self.corrupt())?;
        Ok(Some((value, prefix.len() + frame.len())))
    }

    fn corrupt(&self) -> Error {
        Error::Corrupt { file: self.path.to_owned(), offset: self.offset }
    }
}

/// Checks that groups are distinct and their entries contiguous, which checksums alone do not prove.
#[derive(Default)]
struct Order {
    group: Option<GroupId>,
    in_snapshot: bool,
    last: u64,
    commands: u64,
}

impl Order {
    fn admits(&mut self, item: &Item) -> bool {
        let follows = match item {
            Item::Group(header) => {
                (self.last, self.commands) = (header.base.last.index.0, header.base.commands);
                self.in_snapshot = true;
                self.group.replace(header.id) < Some(header.id)
            }
            Item::Chunk(_) | Item::Types(_) => self.in_snapshot,
            Item::Run(run) => {
                let follows = self.group.is_some() && run.count > 0 && run.first.0 == self.last + 1;
                self.in_snapshot = false;
                self.last += u64::from(run.count);
                self.commands += run.commands();
                follows
            }
        };
        follows && self.last.max(self.commands) < INDEX_END
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// STORE-25
    #[test]
    fn only_a_denied_directory_sync_is_ignored() {
        let failing = |kind: io::ErrorKind| sync_name(Path::new("dir/file"), |_| Err(kind.into()));
        assert!(failing(io::ErrorKind::PermissionDenied).is_ok());
        assert!(matches!(failing(io::ErrorKind::Other), Err(Error::NotDurable { .. })));
    }
}
