//! The backup file: a preamble, then frames whose checksums cover everything before them (STORE-25).

use std::{
    io::{self, BufReader, BufWriter, Read, Write},
    path::{Path, PathBuf},
};

use mosaik_proto::{
    Digest, Fsync, PeerId, Short,
    host::fs::{self, File},
    ids::GroupId,
    limits,
    time::UnixMillis,
    wire,
};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    error::Error,
    item::Item,
    manifest::{Manifest, Phase, Progress, Summary},
};

const MAGIC: [u8; 8] = *b"mosaik-B";
const VERSION: u32 = 1;
const CHECK: usize = 16;
/// The upper bound for log indexes in a backup. No real log reaches it, and sums below it cannot
/// overflow.
const INDEX_END: u64 = 1 << 62;

/// A backup under a temporary name. Dropping it unfinished removes the file.
pub(super) struct Writer<'a> {
    path: &'a Path,
    temporary: PathBuf,
    file: BufWriter<File>,
    chain: [u8; 32],
}

impl<'a> Writer<'a> {
    pub(super) fn create(
        path: &'a Path,
        created: UnixMillis,
        peer: Option<PeerId>,
    ) -> Result<Self, Error> {
        if !is_replaceable(path).map_err(Error::io(path))? {
            return Err(Error::NotABackup { file: path.to_owned() });
        }
        let temporary = path.with_added_extension(format!("{}.tmp", Short(Digest::random())));
        let mut options = File::options();
        let file = options
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&temporary)
            .map_err(Error::io(path))?;
        let mut writer = Self { path, temporary, file: BufWriter::new(file), chain: [0; 32] };
        writer.file.write_all(&MAGIC).map_err(Error::io(path))?;
        writer.frame(&VERSION)?;
        writer.frame(&(created, peer))?;
        Ok(writer)
    }

    pub(super) fn item(&mut self, item: &Item) -> Result<(), Error> {
        self.frame(&Some(item))
    }

    /// Makes the backup durable under its name, and returns its size.
    pub(super) fn finish(mut self) -> Result<u64, Error> {
        let failed = Error::io(self.path);
        self.frame(&None::<Item>)?;
        self.file.flush().map_err(failed)?;
        self.file.get_ref().sync_all().map_err(failed)?;
        let bytes = self.file.get_ref().metadata().map_err(failed)?.len();
        fs::rename(&self.temporary, self.path).map_err(failed)?;
        sync_name(self.path, Fsync::directory)?;
        Ok(bytes)
    }

    fn frame(&mut self, value: &impl Serialize) -> Result<(), Error> {
        let (payload, failed) = (wire::encode(value), Error::io(self.path));
        if payload.len() > limits::BACKUP_FRAME {
            return Err(failed(io::Error::other("a log entry is too large for a backup")));
        }
        self.chain = blake3::keyed_hash(&self.chain, &payload).into();
        let parts = [&(payload.len() as u32).to_le_bytes()[..], &payload, &self.chain[..CHECK]];
        parts.iter().try_for_each(|part| self.file.write_all(part)).map_err(failed)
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
    let mut bytes = Vec::new();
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
    let mut reader = Reader::open(path)?;
    let (created, peer) = reader.frame()?;
    let (mut summary, mut order, total) = (Summary::default(), Order::default(), reader.length);
    loop {
        let offset = reader.offset;
        let Some(item) = reader.frame()? else { break };
        if !order.admits(&item) {
            return Err(Error::Corrupt { file: path.to_owned(), offset });
        }
        summary.add(&item);
        sink(item)?;
        progress(Progress { phase, done: reader.offset, total });
    }
    if reader.offset != total {
        return Err(reader.corrupt());
    }
    progress(Progress { phase, done: total, total });
    Ok(Manifest { created, peer, groups: summary.groups, bytes: total })
}

struct Reader<'a> {
    path: &'a Path,
    file: BufReader<File>,
    length: u64,
    /// The start of the next frame.
    offset: u64,
    chain: [u8; 32],
}

impl<'a> Reader<'a> {
    fn open(path: &'a Path) -> Result<Self, Error> {
        let metadata = fs::metadata(path).map_err(Error::io(path))?;
        if !metadata.is_file() {
            return Err(Error::NotABackup { file: path.to_owned() });
        }
        let mut file = BufReader::new(File::open(path).map_err(Error::io(path))?);
        if !MAGIC.starts_with(&read_up_to(&mut file, MAGIC.len()).map_err(Error::io(path))?) {
            return Err(Error::NotABackup { file: path.to_owned() });
        }
        let (length, offset) = (metadata.len(), MAGIC.len() as u64);
        let mut reader = Self { path, file, length, offset, chain: [0; 32] };
        match reader.frame()? {
            VERSION => Ok(reader),
            version => Err(Error::NewerFormat { file: path.to_owned(), version }),
        }
    }

    fn frame<T: DeserializeOwned>(&mut self) -> Result<T, Error> {
        let mut prefix = [0; 4];
        self.fill(&mut prefix)?;
        let length = u32::from_le_bytes(prefix) as usize;
        if length > limits::BACKUP_FRAME {
            return Err(self.corrupt());
        }
        let mut bytes = vec![0; length + CHECK];
        self.fill(&mut bytes)?;
        let (payload, check) = bytes.split_at(length);
        self.chain = blake3::keyed_hash(&self.chain, payload).into();
        if *check != self.chain[..CHECK] {
            return Err(self.corrupt());
        }
        let value = wire::decode(payload).map_err(|_| self.corrupt())?;
        self.offset += (prefix.len() + bytes.len()) as u64;
        Ok(value)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), Error> {
        self.file.read_exact(bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => Error::Truncated { file: self.path.to_owned() },
            _ => Error::io(self.path)(error),
        })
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
