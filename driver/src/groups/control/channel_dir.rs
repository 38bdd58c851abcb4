//! The subdirectories of the runtime directory that hold control channels. File access blocks.
//!
//! Each has the files of a data directory without stores, so commands take it in place of one.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use mosaik_os::internal::fs;
use mosaik_proto::{Digest, PeerId, internal::sorted::sort};

use super::{
    client::Client,
    mailbox::{REQUEST, RESPONSE},
    server::Files,
};
use crate::{
    bootstrap::address_book::HostBook,
    data_dir::{self, PEER},
};

const PREFIX: &str = "control-";
const DIGITS: usize = 12;
const FILES: [&str; 3] = [PEER, REQUEST, RESPONSE];

/// An open channel. Dropping it removes its directory.
pub(super) struct ChannelDir {
    pub(super) path: PathBuf,
    pub(super) files: Arc<Files>,
}

impl ChannelDir {
    /// Opens a channel under a name that derives from `id`. Returns `None` if a client that looks for
    /// nodes holds the lock.
    pub(super) fn create(book: &HostBook, id: Digest, me: PeerId) -> io::Result<Option<Self>> {
        let name = format!("{PREFIX}{:.DIGITS$}", id.to_string());
        let path = fs::absolute(book.create_directory()?)?.join(name);
        sweep(book);
        fs::create_private_dir_all(&path)?;
        fs::write(path.join(PEER), format!("{me}\n"))?;
        Ok(Files::create(&path)?.map(|files| Self { path, files: Arc::new(files) }))
    }
}

impl Drop for ChannelDir {
    fn drop(&mut self) {
        remove(&self.path);
    }
}

/// Removes the channels that no node serves, and returns the others.
pub fn sweep(book: &HostBook) -> Vec<PathBuf> {
    let entries = book.directories().flat_map(fs::read_dir).flatten().flatten();
    let mut served = Vec::new();
    for path in entries.map(|entry| entry.path()).filter(|path| is_channel(path)) {
        match Client::connect(&path) {
            Ok(Some(_)) => served.push(path),
            Ok(None) => remove(&path),
            Err(error) => tracing::debug!(?path, %error, "skipped a control channel"),
        }
    }
    sort(&mut served);
    served
}

/// Returns true for the directory of a channel, as opposed to a data directory or a link.
pub fn is_channel(path: &Path) -> bool {
    let id = path.file_name().and_then(|name| name.to_str()?.strip_prefix(PREFIX));
    id.is_some_and(|id| id.len() == DIGITS && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
        && fs::symlink_metadata(path).is_ok_and(|metadata| metadata.is_dir())
        && !data_dir::was_used(path)
}

/// Returns false if a file was removed: by a logout, or by a sweep before the node had locked it.
pub(super) fn is_complete(path: &Path) -> bool {
    FILES.iter().all(|name| fs::is_present(path.join(name)))
}

fn remove(path: &Path) {
    for name in FILES {
        let _ = fs::remove_file(path.join(name));
    }
    let _ = fs::remove_dir(path);
}

#[cfg(all(test, unix))]
mod tests {
    use std::{fs, os::unix::fs::PermissionsExt};

    use mosaik_testkit::TempDir;

    use super::*;

    #[test]
    fn adm_11_a_channel_is_private_and_leaves_nothing_behind() {
        let temporary = TempDir::new();
        let dir = temporary.join("run");
        let book = HostBook::at(&dir);
        let create = || ChannelDir::create(&book, Digest::random(), PeerId::from_bytes([1; 32]));
        let channel = create().unwrap().unwrap();
        assert_eq!(fs::metadata(&channel.path).unwrap().permissions().mode() & 0o777, 0o700);

        let killed = dir.join("control-0123456789ab");
        fs::create_dir(&killed).unwrap();
        drop(Files::create(&killed).unwrap());
        assert_eq!(sweep(&book), std::slice::from_ref(&channel.path));

        fs::set_permissions(&dir, fs::Permissions::from_mode(0o777)).unwrap();
        assert!(create().is_err() && sweep(&book).is_empty(), "other users can write there");
        drop(channel);
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
    }
}
