//! The lock that keeps other processes out of a data directory.
//!
//! A file lock on `lock` shows that the holder is alive, and the file `holder` identifies it. On
//! file systems without locks, `holder` is the lock: it is created exclusively, and replaced only
//! if its process has exited. A process-wide set also excludes other nodes of the same process,
//! because some systems let a process take its own lock again.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::Mutex,
    time::Duration,
};

use mosaik_os::internal::{
    fs::{self, File, OpenOptions, TryLockError},
    process::{self, Process, ProcessLocal},
};
use mosaik_proto::Digest;
use mosaik_storage::internal::{FileLock, PinnedFile};

use super::lock_owner::{Holder, Liveness};
use crate::sync::watch::lock;

pub(super) const LOCK: &str = "lock";
pub(super) const HOLDER: &str = "holder";
/// The number of attempts to create `holder` while another process races for it, and the pause
/// between them.
const TRIES: usize = 20;
const PAUSE: Duration = Duration::from_millis(50);

/// The directories that this process has locked, each with its `lock` file once it is acquired.
static HELD: ProcessLocal<Mutex<BTreeMap<PathBuf, Option<PinnedFile>>>> = ProcessLocal::new();

/// STORE-35: fails if this process has locked `dir`, and the directory is no longer at that path. A
/// store created there would lack the node's key and lock.
pub(crate) fn check_in_place(dir: &Path) -> io::Result<()> {
    let pinned = lock(&HELD.get()).get(dir).cloned().flatten();
    pinned.map_or(Ok(()), |mut pinned| pinned.check().map_err(io::Error::other))
}

/// The lock on a data directory. Dropping it releases the lock.
#[derive(Debug)]
pub(super) struct Lock {
    dir: PathBuf,
    /// The open `lock` file; `None` until the lock is acquired.
    file: Option<FileLock>,
    process: Process,
}

/// Describes the process that has locked a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Busy {
    /// The holder, if its file could be read.
    pub(super) holder: Option<Holder>,
    /// True if the holder is a running process on this host.
    pub(super) here: bool,
    /// True if the holder has a file lock; false if only the `holder` file names it.
    pub(super) locked: bool,
}

impl Lock {
    /// Tries to lock a directory. `dir` must be a canonical path.
    pub(super) fn take(dir: &Path, me: &Holder) -> io::Result<Result<Self, Busy>> {
        match lock(&HELD.get()).entry(dir.to_owned()) {
            Entry::Vacant(entry) => entry.insert(None),
            Entry::Occupied(_) => {
                return Ok(Err(Busy { holder: Some(me.clone()), here: true, locked: true }));
            }
        };
        let mut this = Self { dir: dir.to_owned(), file: None, process: Process::current() };
        let mut options = OpenOptions::new();
        let file =
            options.read(true).write(true).create(true).truncate(false).open(dir.join(LOCK))?;
        let file = FileLock(file);
        let name = dir.join(HOLDER);
        let busy = match file.0.try_lock() {
            Ok(()) => this.check_holder_file(&name, me)?,
            Err(TryLockError::WouldBlock) => Some(Busy::classify(Holder::read(&name)?, me, true)),
            // Treat any other error as missing lock support, which file systems report in different
            // ways.
            Err(TryLockError::Error(error)) => {
                tracing::debug!(dir = %dir.display(), %error, "file locks are unsupported; using the `holder` file as the lock");
                create_holder_file(&name, me)?
            }
        };
        if let Some(busy) = busy {
            return Ok(Err(busy));
        }
        this.file = Some(file);
        let pinned = PinnedFile::new(&dir.join(LOCK))?;
        lock(&HELD.get()).insert(dir.to_owned(), Some(pinned));
        Ok(Ok(this))
    }

    /// Checks and rewrites `holder` after the file lock was acquired. Some file systems grant locks
    /// without enforcing them, so a running process named in `holder` keeps the directory.
    fn check_holder_file(&self, name: &Path, me: &Holder) -> io::Result<Option<Busy>> {
        let other = match Holder::read(name) {
            // Another user's process was killed, or it would still have the file lock.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => None,
            holder => holder?.filter(|other| other != me),
        };
        if other.as_ref().is_some_and(|other| other.liveness(me) == Liveness::Alive) {
            return Ok(Some(Busy { holder: other, here: true, locked: false }));
        }
        // With a file lock, `holder` is only informational, so a full disk does not stop the node.
        if let Err(error) = replace(name, &me.to_string()) {
            tracing::debug!(dir = %self.dir.display(), %error, "cannot record this process as the holder of the lock");
        }
        Ok(None)
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.process.enter(|| {
            if let Some(file) = self.file.take() {
                // A directory that has replaced this one has its own holder.
                if check_in_place(&self.dir).is_ok() {
                    let _ = fs::remove_file(self.dir.join(HOLDER));
                }
                drop(file);
            }
            lock(&HELD.get()).remove(&self.dir);
        });
    }
}

impl Busy {
    /// Finds the process that has locked a directory, without creating or changing a file.
    pub(super) fn find(dir: &Path, me: &Holder) -> io::Result<Option<Self>> {
        let locked = match File::open(dir.join(LOCK)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => match FileLock(file?).0.try_lock_shared() {
                Ok(()) => return Ok(None),
                Err(error) => matches!(error, TryLockError::WouldBlock),
            },
        };
        let busy = Self::classify(Holder::read(&dir.join(HOLDER))?, me, locked);
        Ok((locked || busy.here).then_some(busy))
    }

    pub(super) fn name(&self) -> String {
        self.holder.as_ref().map_or_else(|| "an unknown process".to_owned(), Holder::name)
    }

    fn classify(holder: Option<Holder>, me: &Holder, locked: bool) -> Self {
        let here = holder.as_ref().is_some_and(|holder| match holder.liveness(me) {
            Liveness::Alive => true,
            Liveness::Unknown => locked,
            Liveness::Ended | Liveness::Elsewhere => false,
        });
        Self { holder, here, locked }
    }

    /// Returns false if `holder` is missing or stale. A new holder may be about to write it, or the
    /// lock about to expire, but neither is certain.
    pub(super) fn is_holder_known(&self, me: &Holder) -> bool {
        self.here
            || self.holder.as_ref().is_some_and(|holder| holder.liveness(me) != Liveness::Ended)
    }
}

/// Locks the directory by creating `holder` exclusively. Returns `None` on success.
fn create_holder_file(name: &Path, me: &Holder) -> io::Result<Option<Busy>> {
    for attempt in 0..TRIES {
        match OpenOptions::new().write(true).create_new(true).open(name) {
            Ok(mut file) => {
                let written = file.write_all(me.to_string().as_bytes());
                if written.is_err() {
                    let _ = fs::remove_file(name);
                }
                return written.map(|()| None);
            }
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
        let holder = Holder::read(name)?;
        match &holder {
            // Another process is about to write the file, or died before it could.
            None if attempt < TRIES / 2 => process::pause(PAUSE),
            None => remove_stale_holder_file(name, None)?,
            // A file that names this process is left from an earlier release of the lock that
            // failed to remove it.
            Some(other) if other == me || other.liveness(me) == Liveness::Ended => {
                remove_stale_holder_file(name, Some(other))?;
            }
            Some(_) => return Ok(Some(Busy::classify(holder, me, false))),
        }
    }
    Ok(Some(Busy::classify(Holder::read(name)?, me, false)))
}

/// Removes the file of a dead holder. If another process has replaced it meanwhile, that file is
/// put back.
fn remove_stale_holder_file(name: &Path, dead: Option<&Holder>) -> io::Result<()> {
    let aside = temporary_path(name);
    match fs::rename(name, &aside) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    }
    let moved = Holder::read(&aside)?;
    if moved.is_some() && moved.as_ref() != dead && !fs::exists(name)? {
        return fs::rename(&aside, name);
    }
    fs::remove_file(&aside)
}

/// Replaces the content of a file; readers see the old text or the new one.
pub(super) fn replace(path: &Path, text: &str) -> io::Result<()> {
    let new = temporary_path(path);
    fs::replace_through(File::create_new(&new)?, &new, path, &|file| {
        file.write_all(text.as_bytes())
    })
}

/// Returns a unique temporary path in the same directory.
fn temporary_path(path: &Path) -> PathBuf {
    path.with_added_extension(format!("{:.16}.new", Digest::random().to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A child process has such a copy from its fork until it executes its program.
    #[test]
    fn a_copy_of_the_descriptor_does_not_keep_the_lock() {
        let dir = mosaik_testkit::TempDir::new();
        let held = Lock::take(&dir, &Holder::me()).unwrap().unwrap();
        let File::Real(file) = &held.file.as_ref().unwrap().0 else { panic!("a real file") };
        let _copy = file.try_clone().unwrap();
        drop(held);
        assert_eq!(Busy::find(&dir, &Holder::me()).unwrap(), None);
    }

    #[test]
    fn the_holder_file_is_the_lock_without_file_locks() {
        let dir = mosaik_testkit::TempDir::new();
        let (name, me) = (dir.join(HOLDER), Holder::me());
        assert_eq!(create_holder_file(&name, &me).unwrap(), None, "the directory is free");
        assert_eq!(create_holder_file(&name, &me).unwrap(), None, "left by this process");
        fs::write(&name, "mosa").unwrap();
        assert_eq!(
            create_holder_file(&name, &me).unwrap(),
            None,
            "left by a process that died while writing it"
        );
        #[cfg(target_os = "linux")]
        {
            let mut child =
                mosaik_testkit::Process::start("cat", &mut std::process::Command::new("cat"));
            let text = me.to_string();
            let mine = format!("process {}\n", me.process());
            let theirs = format!("process {}\n", child.pid());
            let text = text.replace(&mine, &theirs);
            let started = text.find("started").unwrap();
            fs::write(&name, &text[..started]).unwrap();
            let busy = create_holder_file(&name, &me).unwrap().unwrap();
            assert!(busy.here && busy.holder.unwrap().process() == child.pid());
            child.kill();
            assert_eq!(create_holder_file(&name, &me).unwrap(), None, "its process is dead");
        }
        assert_eq!(Holder::read(&name).unwrap(), Some(me));
    }
}
