//! A file that holds one message: an id, a length, a checksum and a CBOR body.

use std::{
    io::{self, Read, Seek, Write},
    path::Path,
};

use mosaik_os::internal::fs::{self, File, TryLockError};
use mosaik_proto::{Digest, limits};
use mosaik_storage::internal::{AdvisoryLock as _, LockMode, has_several_names};

/// The file with the latest request.
pub(super) const REQUEST: &str = "control.in";
/// The file with the latest response.
pub(super) const RESPONSE: &str = "control.out";
/// Space allocated in advance, so that a message or a piece of one fits when the disk is full.
const RESERVED_BYTES: usize = 4096;
/// The largest body that fits into that space, after the id, the length and the checksum.
pub(super) const RESERVED_BODY_BYTES: usize = RESERVED_BYTES - 32 - 4 - 32;

/// Pairs a response with its request. All zeros in an empty mailbox.
pub(super) type MessageId = [u8; 32];

/// One direction of the control channel. All methods block.
#[derive(Debug)]
pub(super) struct Mailbox(File);

impl Mailbox {
    /// Creates a mailbox that only its owner can use, or empties an existing one.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        let mailbox = Self::open_or_replace(path)
            .map_err(|error| io::Error::new(error.kind(), format!("{path:?}: {error}")))?;
        mailbox.overwrite(padded(vec![0; RESERVED_BYTES - RESERVED_BODY_BYTES]))?;
        Ok(mailbox)
    }

    pub(super) fn open(path: &Path, write: bool) -> io::Result<Self> {
        let file = File::options().read(true).write(write).open(path)?;
        check_regular(&file, path)?;
        Ok(Self(file))
    }

    /// Keeps an existing file if possible, because a full disk may have no space for another.
    fn open_or_replace(path: &Path) -> io::Result<Self> {
        // A copy of the directory may have lost the mode, which only the file's owner can set.
        let reused = Self::open(path, true).and_then(|old| old.0.set_mode(0o600).map(|()| old));
        match reused {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => fs::remove_file(path)?,
            reused => return reused,
        }
        File::create_new(path).map(Self)
    }

    /// Returns true if the file has a second name, as after `cp -al` of its directory.
    pub(super) fn is_linked(&self) -> bool {
        matches!(&self.0, File::Real(file) if has_several_names(file))
    }

    /// Locks the mailbox until it is dropped. Returns false if it is locked already.
    pub(super) fn try_lock(&self) -> io::Result<bool> {
        acquired(self.0.try_lock_advisory(LockMode::Exclusive))
    }

    /// Whether the other end holds the lock.
    pub(super) fn is_locked(&self) -> io::Result<bool> {
        if acquired(self.0.try_lock_advisory(LockMode::Shared))? {
            self.0.unlock_advisory().map(|()| false)
        } else {
            Ok(true)
        }
    }

    pub(super) fn write(&self, id: &MessageId, body: &[u8]) -> io::Result<()> {
        let length = (body.len() as u32).to_le_bytes();
        self.overwrite([&id[..], &length, &checksum(id, body), body].concat())
    }

    /// Returns the message if its id is `wanted` and it has been written completely.
    pub(super) fn read(
        &self,
        wanted: impl FnOnce(&MessageId) -> bool,
    ) -> Option<(MessageId, Vec<u8>)> {
        (&self.0).rewind().ok()?;
        let id = self.field().filter(wanted)?;
        let (length, sum) = (u32::from_le_bytes(self.field()?) as usize, self.field()?);
        let mut body = (length <= limits::CONTROL_MESSAGE_BYTES).then(|| vec![0; length])?;
        (&self.0).read_exact(&mut body).ok()?;
        (checksum(&id, &body) == sum).then_some((id, body))
    }

    fn overwrite(&self, bytes: Vec<u8>) -> io::Result<()> {
        let write = |bytes: &[u8]| (&self.0).rewind().and_then(|()| (&self.0).write_all(bytes));
        let Err(error) = write(&bytes) else { return Ok(()) };
        if !matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
            return Err(error);
        }
        if bytes.len() > RESERVED_BYTES {
            // The stores need whatever the attempt has taken.
            let _ = self.0.set_len(RESERVED_BYTES as u64);
            return Err(error);
        }
        // A copy-on-write file system needs new space for an overwrite, and gets it from the old content.
        self.0.set_len(0)?;
        write(&padded(bytes))
    }

    fn field<const N: usize>(&self) -> Option<[u8; N]> {
        let mut bytes = [0; N];
        (&self.0).read_exact(&mut bytes).ok().map(|()| bytes)
    }
}

impl Drop for Mailbox {
    fn drop(&mut self) {
        // Closing is not enough while a forked child shares the descriptor.
        let _ = self.0.unlock_advisory();
    }
}

/// Returns the inode of a directory, which tells it from a copy whose files are hard links.
pub(super) fn directory_id(dir: &Path) -> Option<u64> {
    fs::metadata(dir).ok()?.id.map(|(_, inode)| inode)
}

/// Fills the reserved space with noise, because zeros take none on a file system that compresses.
fn padded(mut bytes: Vec<u8>) -> Vec<u8> {
    let length = bytes.len();
    bytes.resize(RESERVED_BYTES, 0);
    blake3::Hasher::new().finalize_xof().fill(&mut bytes[length..]);
    bytes
}

/// Refuses a symbolic link, through which a CLI that runs as root would overwrite another file.
fn check_regular(file: &File, path: &Path) -> io::Result<()> {
    let opened = file.metadata()?;
    let named = fs::symlink_metadata(path)?;
    if named.is_file() && opened.id == named.id {
        return Ok(());
    }
    Err(io::Error::other(format!("{path:?} is not a regular file")))
}

fn checksum(id: &MessageId, body: &[u8]) -> [u8; 32] {
    *Digest::from_bytes(*id).derive(body).as_bytes()
}

fn acquired(attempt: Result<(), TryLockError>) -> io::Result<bool> {
    match attempt {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}
