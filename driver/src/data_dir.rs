//! The data directory of a node, which holds its key, its stores and a lock.
//!
//! ```text
//! data/one/
//! ├── key           the secret key, readable only by its owner
//! ├── key.pub       the node's public id
//! ├── incarnation   the number of the node's last run
//! ├── lock, holder  the lock, and the process that holds it
//! ├── tombstones    the groups that were deleted
//! ├── log-ends      the indexes that deleted groups have used
//! ├── deleted-locks the leases on the locks of deleted groups
//! ├── known-stores  the stores that peers have listed, and whether the network was founded
//! ├── revocations   the tickets that were revoked
//! ├── denied        the peers that were denied at run time
//! ├── restored      an empty file, if a backup was restored here
//! └── <group>/      the store of a group
//! ```
//!
//! Two processes with the same key would appear as one peer and could vote twice, so the lock is
//! taken before the key is used. [`DataDirectory::open`] fails at once if a running process on this
//! host holds the lock. Any other lock may be stale (a network file system keeps a dead host's lock
//! for a while), so the node is created, reports the holder and waits. Unless another host explains
//! the lock, [`DataDirectory::lock_timed_out`] tells a program when to give up.

pub(crate) mod atomic_swap;
mod checked_file;
mod conflict;
pub(crate) mod copies;
pub(crate) mod copy_mark;
mod deny_file;
pub(crate) mod eventual_log;
mod incarnation;
pub(crate) mod known_stores_file;
pub(crate) mod lease_file;
mod lock;
mod lock_owner;
pub(crate) mod log_end_file;
pub(crate) mod ownership;
mod revocation_file;
mod saved_file;
pub(crate) mod schema;
pub(crate) mod store_label;
pub(crate) mod store_lock;
pub(crate) mod store_removal;
pub(crate) mod tombstone_file;
pub(crate) mod unfinished;

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use mosaik_os::internal::{
    fs,
    process::{self, ProcessLocal},
};
use mosaik_proto::{PeerId, crypto::SecretKey};
use mosaik_storage::internal::{
    Background, kept_files::KeptFiles, permissions::create_private_dir,
};

pub(crate) use self::lock::check_in_place;
use self::{
    conflict::Conflict,
    deny_file::DenyList,
    lock::{Busy, Lock},
    lock_owner::Holder,
    revocation_file::Revocations,
    saved_file::{Content as _, SavedFile},
    unfinished::Unfinished,
};
use crate::sync::watch::{self, Watched};

const KEY: &str = "key";
pub(crate) const PEER: &str = "key.pub";
const RESTORED: &str = "restored";
/// The seeds that the saved addresses of members belong to.
pub(crate) const SEEDS: &str = "peers.seeds";
/// The time between two attempts to take the lock, or to write a [`SavedFile`].
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for a process that has just taken the lock to write the `holder` file.
const HOLDER_WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait for a node of this process that is shutting down to release the directory.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// The polling interval during those two short waits.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The data directories that this process has open, to check whether one is about to be released.
static OPEN_DIRECTORIES: ProcessLocal<Mutex<Vec<Weak<DataDirectory>>>> = ProcessLocal::new();

/// A data directory and its key.
type Opened = (Arc<DataDirectory>, SecretKey);

/// A data directory that this node has locked or is waiting to lock.
#[derive(Debug)]
pub(crate) struct DataDirectory {
    dir: PathBuf,
    lock_state: Watched<LockState>,
    key_files: KeptFiles,
    pub(crate) revocations: SavedFile<Revocations>,
    pub(crate) denied: SavedFile<DenyList>,
    /// The incarnation of this run; `None` if the directory was locked when it was opened.
    pub(crate) incarnation: Option<u64>,
    /// True if a node has run on this directory before.
    pub(crate) was_used: bool,
    /// True if a backup was restored here.
    pub(crate) is_restored: bool,
}

#[derive(Debug)]
enum LockState {
    /// Another process holds the lock.
    Waiting(Conflict),
    Held(Lock),
    /// The node is shutting down, and may still write.
    ShuttingDown(Option<Lock>),
    Released,
}

/// The reason why a data directory could not be opened.
#[derive(Debug)]
pub(crate) enum OpenError {
    /// A running process on this host holds the lock.
    Running { process: u32, data_dir: PathBuf },
    /// The directory belongs to the peer `key_of`, but the program supplied the key of `given`.
    OtherKey { data_dir: PathBuf, key_of: PeerId, given: PeerId },
    /// The directory or its key cannot be read or created.
    Io { data_dir: PathBuf, error: io::Error },
}

impl DataDirectory {
    /// Locks a data directory and returns its key: the stored one, else `given`, else a new one.
    ///
    /// This runs in the background, because the disk may be slow, and a previous node may need the
    /// caller's thread to finish its shutdown.
    pub(crate) async fn open(
        dir: PathBuf,
        given: Option<SecretKey>,
        background: &Background,
    ) -> Result<Opened, OpenError> {
        let mut waited = Duration::ZERO;
        loop {
            let dir = dir.clone();
            let given = given.clone();
            let attempt = move || {
                let open = AssertUnwindSafe(|| Self::try_open(&dir, given.as_ref(), waited));
                catch_unwind(open).unwrap_or_else(|_| {
                    let error = io::Error::other("panicked while opening the data directory");
                    Err(OpenError::Io { data_dir: dir, error })
                })
            };
            if let Some(opened) = background.run_and_wait(attempt).await? {
                return Ok(opened);
            }
            background.sleep(POLL_INTERVAL).await;
            waited += POLL_INTERVAL;
        }
    }

    /// Makes one attempt, which blocks. Returns `None` if the lock is worth waiting longer for.
    fn try_open(
        dir: &Path,
        given: Option<&SecretKey>,
        waited: Duration,
    ) -> Result<Option<Opened>, OpenError> {
        let failed = |error| OpenError::Io { data_dir: dir.to_owned(), error: advise(error, dir) };
        create_private_dir(dir).map_err(failed)?;
        let path = fs::canonicalize(dir).map_err(failed)?;
        let me = Holder::me();
        let lock_state = match try_take_for_node(&path, &me).map_err(failed)? {
            Ok(lock) => LockState::Held(lock),
            Err(busy) if waited < lock_timeout(&path, &me, &busy) => return Ok(None),
            Err(Busy { holder: Some(holder), here: true, .. }) => {
                return Err(OpenError::Running {
                    process: holder.process(),
                    data_dir: dir.to_owned(),
                });
            }
            Err(busy) => LockState::Waiting(Conflict::new(&path, busy, &me)),
        };
        let key = load_key(&path, given)?;
        let revocations = SavedFile::default();
        revocations.load(&path).map_err(failed)?;
        let denied = SavedFile::default();
        denied.load(&path).map_err(failed)?;
        let was_used = was_used(&path);
        let incarnation =
            matches!(lock_state, LockState::Held(_)).then(|| incarnation::advance(&path));
        let mut key_files = KeptFiles::default();
        key_files.keep(path.join(KEY));
        key_files.keep(path.join(PEER));
        let lock_state = Watched::new(lock_state);
        let is_restored = fs::is_present(path.join(RESTORED));
        let directory = Arc::new(Self {
            incarnation,
            was_used,
            is_restored,
            dir: path,
            lock_state,
            key_files,
            revocations,
            denied,
        });
        {
            let directories = OPEN_DIRECTORIES.get();
            let mut directories = watch::lock(&directories);
            directories.retain(|directory| directory.strong_count() > 0);
            directories.push(Arc::downgrade(&directory));
        }
        if let Some(why) = directory.lock_conflict() {
            tracing::warn!(%why, "the node stays offline until its data directory is unlocked");
        }
        Ok(Some((directory, key)))
    }

    /// The path of the directory.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns a message about the process that holds the lock, if this node is waiting for it.
    pub(crate) fn lock_conflict(&self) -> Option<String> {
        self.lock_state.read(|lock_state| match lock_state {
            LockState::Waiting(conflict) => Some(conflict.why.clone()),
            _ => None,
        })
    }

    /// Returns true while this node has the lock and is not shutting down.
    pub(crate) fn is_held(&self) -> bool {
        self.lock_state.read(|lock_state| matches!(lock_state, LockState::Held(_)))
    }

    /// STORE-82: rewrites the files of the node's key if they have changed, and returns their paths.
    /// Blocks.
    pub(crate) fn repair_key(&self) -> Vec<PathBuf> {
        if self.is_held() && check_in_place(&self.dir).is_ok() {
            self.key_files.repair()
        } else {
            Vec::new()
        }
    }

    /// Resolves when this node has the lock or has stopped waiting for it.
    pub(crate) async fn lock_resolved(&self) {
        self.lock_state
            .until(|lock_state| (!matches!(lock_state, LockState::Waiting(_))).then_some(()))
            .await;
    }

    /// STORE-97: resolves if the wait for the lock reaches its limit. The node keeps trying.
    pub(crate) async fn lock_timed_out(&self) -> OpenError {
        self.lock_state
            .until(|lock_state| match lock_state {
                LockState::Waiting(conflict) => conflict.error(&self.dir),
                _ => None,
            })
            .await
    }

    /// Records that the node is shutting down, so that a new node in this process waits for the
    /// lock.
    pub(crate) fn begin_shutdown(&self) {
        self.lock_state.change(|lock_state| {
            *lock_state = match std::mem::replace(lock_state, LockState::Released) {
                LockState::Held(lock) => LockState::ShuttingDown(Some(lock)),
                LockState::Waiting(_) => LockState::ShuttingDown(None),
                other => other,
            };
        });
    }

    /// Releases the lock. Nothing may be written to the directory afterwards. Blocks.
    pub(crate) fn release(&self) {
        let before =
            self.lock_state.change(|lock_state| std::mem::replace(lock_state, LockState::Released));
        if matches!(before, LockState::Held(_) | LockState::ShuttingDown(Some(_))) {
            self.revocations.save(&self.dir);
            self.denied.save(&self.dir);
        }
        drop(before);
    }

    pub(crate) fn is_shutting_down(&self) -> bool {
        self.lock_state.read(|lock_state| {
            matches!(lock_state, LockState::ShuttingDown(_) | LockState::Released)
        })
    }

    /// Retries the lock on a blocking thread until it is acquired or no longer needed.
    pub(crate) fn retry_in_background(self: &Arc<Self>, background: &Background) {
        let directory = Arc::downgrade(self);
        let next = background.clone();
        let attempt = move || {
            if let Some(directory) = directory.upgrade()
                && directory.lock_conflict().is_some()
            {
                directory.retry(&Holder::me());
                directory.retry_in_background(&next);
            }
        };
        let runner = background.clone();
        let at = background.now() + RETRY_INTERVAL;
        background.call_at(at, std::future::pending(), move || runner.run(attempt));
    }

    fn retry(&self, me: &Holder) {
        // The other holder may have revoked tickets or denied peers since this node read the files.
        let taken = try_take_for_node(&self.dir, me);
        let loaded = self.revocations.load(&self.dir).and_then(|()| self.denied.load(&self.dir));
        let mut lock_state = match loaded.and(taken) {
            Ok(Ok(lock)) => LockState::Held(lock),
            Ok(Err(busy)) => LockState::Waiting(Conflict::new(&self.dir, busy, me)),
            Err(error) => LockState::Waiting(Conflict::failed(&self.dir, &error)),
        };
        let unused = self.lock_state.change(|now| match now {
            LockState::Waiting(previous) => {
                if let LockState::Waiting(conflict) = &mut lock_state {
                    conflict.continue_from(previous, RETRY_INTERVAL);
                }
                std::mem::replace(now, lock_state)
            }
            _ => lock_state,
        });
        drop(unused);
    }
}

/// Returns the peer id of the node that owns a data directory.
pub(crate) fn peer(dir: &Path) -> Option<PeerId> {
    let public = fs::read_to_string(dir.join(PEER)).ok().and_then(|text| text.trim().parse().ok());
    public.or_else(|| Some(SecretKey::load(dir.join(KEY)).ok()?.public()))
}

/// Returns true if a node has run on a directory.
pub(crate) fn was_used(dir: &Path) -> bool {
    fs::metadata(dir.join(incarnation::FILE)).is_ok()
}

/// Describes the process that is using a directory.
pub(crate) fn user(dir: &Path) -> io::Result<Option<String>> {
    Ok(Busy::find(dir, &Holder::me())?.map(|busy| busy.name()))
}

/// Returns true if a directory contains anything besides the files of a new volume or an unused
/// node.
pub(crate) fn has_data(dir: &Path) -> io::Result<bool> {
    let expected = [
        KEY,
        PEER,
        RESTORED,
        SEEDS,
        incarnation::FILE,
        lock::LOCK,
        lock::HOLDER,
        atomic_swap::BEGUN,
        atomic_swap::STAGING,
        tombstone_file::FILE,
        log_end_file::FILE,
        lease_file::FILE,
        known_stores_file::FILE,
        Revocations::FILE,
        DenyList::FILE,
        "lost+found",
    ];
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let name = name.to_string_lossy();
        // A process that is killed while it replaces one of these files leaves a temporary one.
        let replaced = name.strip_suffix(".new").and_then(|name| Some(name.rsplit_once('.')?.0));
        let replaced = replaced.or_else(|| name.strip_suffix(".tmp"));
        let is_expected = expected.iter().any(|it| *it == name || Some(*it) == replaced);
        if !is_expected && !name.starts_with("control.") {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Adds the remedy to an error that the owner of an existing directory may have caused.
fn advise(error: io::Error, dir: &Path) -> io::Error {
    if !cfg!(unix) || error.kind() != io::ErrorKind::PermissionDenied || !fs::is_present(dir) {
        return error;
    }
    let remedy = format!(
        "if another user created or restored the directory, run `chown -R USER: {dir:?}` as root, \
         where USER runs this program"
    );
    io::Error::new(error.kind(), format!("{error}; {remedy}"))
}

/// Takes the lock, and blocks for up to [`lock_timeout`].
fn take(dir: &Path, me: &Holder) -> io::Result<Result<Lock, Busy>> {
    let mut waited = Duration::ZERO;
    loop {
        match try_take(dir, me)? {
            Err(busy) if waited < lock_timeout(dir, me, &busy) => process::pause(POLL_INTERVAL),
            result => return Ok(result),
        }
        waited += POLL_INTERVAL;
    }
}

/// Returns how long to wait for a lock: briefly if its holder has not identified itself yet, or is a
/// node of this process that is shutting down.
fn lock_timeout(dir: &Path, me: &Holder, busy: &Busy) -> Duration {
    match &busy.holder {
        Some(holder) if holder == me && is_shutting_down(dir) => SHUTDOWN_TIMEOUT,
        _ if busy.is_holder_known(me) => Duration::ZERO,
        _ => HOLDER_WRITE_TIMEOUT,
    }
}

/// Takes the lock if it is free, and finishes a restore that was interrupted.
fn try_take(dir: &Path, me: &Holder) -> io::Result<Result<Lock, Busy>> {
    let lock = Lock::take(dir, me)?;
    if lock.is_ok() {
        atomic_swap::finish(dir)?;
    }
    Ok(lock)
}

/// Like [`try_take`], but fails if the node would start without the data of a restore (STORE-91).
fn try_take_for_node(dir: &Path, me: &Holder) -> io::Result<Result<Lock, Busy>> {
    let lock = try_take(dir, me)?;
    if lock.is_ok()
        && let Some(warning) = Unfinished::check(dir)?
    {
        tracing::warn!("{warning}");
    }
    Ok(lock)
}

/// Returns true if every node of this process that has the directory open is shutting down.
fn is_shutting_down(dir: &Path) -> bool {
    let directories = watch::lock(&OPEN_DIRECTORIES.get()).clone();
    let mut directories =
        directories.iter().filter_map(Weak::upgrade).filter(|directory| directory.dir == dir);
    directories.all(|directory| directory.is_shutting_down())
}

/// Loads or creates the directory's key. It must never change, because the stores belong to that
/// peer.
fn load_key(dir: &Path, given: Option<&SecretKey>) -> Result<SecretKey, OpenError> {
    let failed = |error| OpenError::Io { data_dir: dir.to_owned(), error };
    let (path, public) = (dir.join(KEY), dir.join(PEER));
    let name = fs::read_to_string(&public).ok();
    let owner: Option<PeerId> = name.as_ref().and_then(|text| text.trim().parse().ok());
    let stored = match SecretKey::load(&path) {
        Ok(key) => Some(key),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(failed(error)),
    };
    let is_stored = stored.is_some();
    let key = match (stored, given) {
        (Some(stored), _) => stored,
        (None, Some(given)) => given.clone(),
        (None, None) if owner.is_none() => SecretKey::load_or_create(&path).map_err(failed)?,
        (None, None) => {
            let owner = owner.map_or_else(String::new, |owner| owner.to_string());
            let text = format!(
                "the directory belongs to peer {owner}, but its secret key is missing: restore the file `key` or pass the key to `with_secret_key`. To start as a new peer, use a different directory"
            );
            return Err(failed(io::Error::new(io::ErrorKind::NotFound, text)));
        }
    };
    let peer = key.public();
    let (given, owner) = (given.map_or(peer, SecretKey::public), owner.unwrap_or(peer));
    if given != peer || owner != peer {
        let (key_of, given) = if given == peer { (owner, peer) } else { (peer, given) };
        return Err(OpenError::OtherKey { data_dir: dir.to_owned(), key_of, given });
    }
    if name.is_none_or(|text| text.trim() != peer.to_string())
        && let Err(error) = lock::replace(&public, &format!("{peer}\n"))
    {
        // With a stored key the file is only informational, so a full disk does not stop the node.
        if !is_stored {
            return Err(failed(error));
        }
        tracing::warn!(path = %public.display(), %error, "cannot record the node's id");
    }
    Ok(key)
}
