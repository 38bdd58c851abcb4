//! This node's lock file, which returns if a cleaner removes it or its directory (NODE-04).

use std::{
    collections::VecDeque,
    io,
    path::PathBuf,
    sync::{Arc, Mutex, Weak},
    time::{Duration, Instant},
};

use mosaik_os::internal::fs::{self, File};

use super::{directory::Run, host::Host};
use crate::{bootstrap::address_book::worker, sync::watch::lock};

/// The interval at which the file is checked, and a failed creation is retried.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The number of files that stay locked: the present one, and those that it has replaced.
const LOCKED_MAX: usize = 16;

/// The lock of one run. Dropping it releases the lock.
pub(super) struct OwnLock {
    host: Host,
    run: Run,
    /// The latest file is last. A removed one stays locked: a witness may just have read it, and a
    /// restored copy must not get its inode.
    files: Mutex<VecDeque<(PathBuf, File)>>,
}

impl OwnLock {
    pub(super) fn new(host: Host, run: Run) -> Self {
        Self { host, run, files: Mutex::default() }
    }

    /// Creates the file, and has it checked from now on. Blocks.
    pub(super) fn acquire(self: Arc<Self>) {
        if let Err(error) = self.restore() {
            tracing::info!(
                %error,
                "cannot lock a file in the runtime directory; if this process is killed, other \
                 nodes on this host cannot prove that its in-memory replicas are gone"
            );
        }
        if cfg!(target_os = "linux") && matches!(self.host, Host::Real(_)) {
            let due = Mutex::new(Instant::now() + CHECK_INTERVAL);
            worker::wake(Arc::new(Upkeep { own: Arc::downgrade(&self), due }));
        }
    }

    /// Creates the file unless it is in place. Blocks.
    fn restore(&self) -> io::Result<()> {
        let mut files = lock(&self.files);
        if let Some((path, file)) = files.back() {
            let id = file.metadata()?.id;
            match fs::symlink_metadata(path) {
                Ok(found) if found.id == id && found.len > 0 => return Ok(()),
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        let directory = self.host.create_directory()?;
        if files.len() >= LOCKED_MAX {
            // The file may only have been moved. Once it is empty, it proves nothing.
            files[0].1.set_len(0)?;
            files.pop_front();
        }
        let file = directory.lock(self.run);
        let result = file.map(|file| files.push_back((directory.path.join(self.run.name()), file)));
        directory.prune();
        result
    }
}

/// The recurring check, which ends with the lock.
struct Upkeep {
    own: Weak<OwnLock>,
    due: Mutex<Instant>,
}

impl worker::Job for Upkeep {
    fn round(&self) -> Option<Instant> {
        let own = self.own.upgrade()?;
        let mut due = lock(&self.due);
        let now = Instant::now();
        // A check may be early, so that all jobs of the worker share one wake-up.
        if *due <= now + CHECK_INTERVAL / 2 {
            *due = now + CHECK_INTERVAL;
            if let Err(error) = own.restore() {
                tracing::debug!(%error, "failed to restore the lock file in the runtime directory");
            }
        }
        Some(*due)
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use mosaik_proto::{PeerId, groups::ProcessId};
    use mosaik_testkit::{RuntimeDir, blocking::eventually};

    use super::*;
    use crate::bootstrap::address_book::HostBook;

    const RUN: Run = Run { peer: PeerId::from_bytes([1; 32]), process: ProcessId([2; 8]) };

    #[test]
    fn node_04_a_lock_returns_after_the_runtime_directory_was_removed() {
        let dir = RuntimeDir::new();
        let host = Host::Real(HostBook::at(dir.path().join("run")));
        let own = Arc::new(OwnLock::new(host.clone(), RUN));
        Arc::clone(&own).acquire();
        let locks = host.create_directory().unwrap();
        fs::rename(dir.path().join("run"), dir.path().join("trash")).unwrap();
        eventually(|| lock(&own.files).len() == 2);
        assert!(!locks.has_ended(RUN));
        drop(own);
        eventually(|| locks.has_ended(RUN));
    }

    #[test]
    fn node_04_a_replaced_file_never_testifies_against_its_owner() {
        let dir = RuntimeDir::new();
        let host = Host::Real(HostBook::at(dir.path()));
        let locks = host.create_directory().unwrap();
        let own = OwnLock::new(host, RUN);
        let path = locks.path.join(RUN.name());
        let moved: Vec<_> = (0..LOCKED_MAX + 2).map(|it| dir.path().join(it.to_string())).collect();
        for aside in &moved {
            own.restore().unwrap();
            fs::rename(&path, aside).unwrap();
        }
        assert_eq!(lock(&own.files).len(), LOCKED_MAX);
        for aside in &moved {
            fs::rename(aside, &path).unwrap();
            assert!(!locks.has_ended(RUN));
        }
    }
}
