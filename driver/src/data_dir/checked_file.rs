//! Small files that start with a checksum, and are replaced as a whole.

use std::io;

use mosaik_proto::Digest;
use mosaik_storage::internal::{read_full, write_full};

use crate::storage::disk::Disk;

/// Replaces a file durably. Calls for one name must not overlap.
pub(super) fn replace(disk: &dyn Disk, name: &str, content: &[u8]) -> io::Result<()> {
    let new_name = format!("{name}.tmp");
    // A crash may have left one.
    let _ = disk.remove(&new_name);
    let file = disk.create(&new_name)?;
    write_full(&*file, &seal(content), 0)?;
    file.sync()?;
    drop(file);
    disk.rename(&new_name, name)?;
    disk.sync_names()
}

/// Returns the content of a file, if it is intact.
pub(super) fn read(disk: &dyn Disk, name: &str) -> io::Result<Vec<u8>> {
    let file = disk.open(name)?;
    let mut bytes = vec![0; file.length()? as usize];
    read_full(&*file, &mut bytes, 0)?;
    Ok(unseal(&bytes).ok_or(io::ErrorKind::InvalidData)?.to_vec())
}

/// Returns the content behind its checksum.
pub(super) fn seal(content: &[u8]) -> Vec<u8> {
    [Digest::hash(content).as_bytes(), content].concat()
}

/// Returns what was [sealed](seal), if it is intact.
pub(super) fn unseal(bytes: &[u8]) -> Option<&[u8]> {
    let (checksum, content) = bytes.split_first_chunk()?;
    (Digest::hash(content).as_bytes() == checksum).then_some(content)
}
