//! A file that holds one message: an id, a length, a checksum and a CBOR body.

use std::{
    io::{self, Read, Seek, Write},
    path::Path,
};

use mosaik_proto::{
    Digest,
    host::fs::{self, File, TryLockError},
    limits,
};
use serde::Serialize;

/// The file with the latest request.
pub(super) const REQUEST: &str = "control.in";
/// The file with the latest response.
pub(super) const RESPONSE: &str = "control.out";
/// Space allocated in advance, so that small messages still fit when the disk is full.
const RESERVED_BYTES: usize = 4096;

/// Pairs a response with its request. All zeros in an empty mailbox.
pub(super) type MessageId = [u8; 32];

/// One direction of the control channel. All methods block.
#[derive(Debug)]
pub(super) struct Mailbox(File);

impl Mailbox {
    /// Creates a mailbox that only its owner can use, or empties an existing one.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        let mut file =
            File::options().read(true).write(true).create(true).mode(0o600).open(path)?;
        check_regular(&file, path)?;
        // A copy of the directory may have lost the mode.
        file.set_mode(0o600)?;
        file.write_all(&[0; RESERVED_BYTES])?;
        Ok(Self(file))
    }

    pub(super) fn open(path: &Path, write: bool) -> io::Result<Self> {
        let file = File::options().read(true).write(write).open(path)?;
        check_regular(&file, path)?;
        Ok(Self(file))
    }

    /// Locks the mailbox until it is dropped. Returns false if it is locked already.
    pub(super) fn try_lock(&self) -> io::Result<bool> {
        acquired(self.0.try_lock())
    }

    /// Whether the other end holds the lock.
    pub(super) fn is_locked(&self) -> io::Result<bool> {
        if acquired(self.0.try_lock_shared())? { self.0.unlock().map(|()| false) } else { Ok(true) }
    }

    pub(super) fn write(&self, id: &MessageId, message: &impl Serialize) -> io::Result<()> {
        let mut body = Vec::new();
        ciborium::into_writer(message, &mut body).map_err(io::Error::other)?;
        if body.len() > limits::CONTROL_MESSAGE_BYTES {
            return Err(io::Error::other("the control message is too large"));
        }
        let length = (body.len() as u32).to_le_bytes();
        (&self.0).rewind()?;
        (&self.0).write_all(&[&id[..], &length, &checksum(id, &body), &body].concat())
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

    fn field<const N: usize>(&self) -> Option<[u8; N]> {
        let mut bytes = [0; N];
        (&self.0).read_exact(&mut bytes).ok().map(|()| bytes)
    }
}

impl Drop for Mailbox {
    fn drop(&mut self) {
        // Closing is not enough while a forked child shares the descriptor.
        let _ = self.0.unlock();
    }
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
