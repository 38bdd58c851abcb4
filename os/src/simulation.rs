//! The interface through which a simulator replaces the operating system on one thread.

use std::{
    any::Any,
    collections::BTreeMap,
    fmt,
    fs::TryLockError,
    io::{self, SeekFrom},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use super::file_types::{DirEntry, Metadata, OpenOptions};

/// The operating system, as one simulated process sees it.
pub trait System: Send + Sync + fmt::Debug {
    /// The process id, which the host never uses again.
    fn process_id(&self) -> u32;
    /// Whether a process of this host is running.
    fn is_running(&self, process: u32) -> bool;
    /// The unique name of the host.
    fn host_name(&self) -> String;
    /// The number of times that the host has lost power.
    fn reboots(&self) -> u64;
    /// Reads the wall clock.
    fn now(&self) -> SystemTime;
    /// Reads the monotonic clock.
    fn monotonic(&self) -> Duration;
    /// Returns seeded random bytes.
    fn random(&self) -> [u8; 32];
    /// Runs `work` after `delay` and the latency of the disk, unless the process has ended by then.
    fn spawn_blocking(self: Arc<Self>, delay: Duration, work: Box<dyn FnOnce() + Send>);
    /// The process's instances of every [`ProcessLocal`](super::process::ProcessLocal).
    fn locals(&self) -> &Locals;
    /// The files of the host.
    fn files(&self) -> &dyn FileSystem;
}

/// The values of process-wide variables, by the address of their `static`.
pub type Locals = Mutex<BTreeMap<usize, Arc<dyn Any + Send + Sync>>>;

/// A simulated file system. Each method behaves as the function of that name in `fs`.
#[expect(missing_docs, reason = "documented in `fs`")]
pub trait FileSystem {
    fn open(&self, path: &Path, options: &OpenOptions) -> io::Result<Box<dyn OpenFile>>;
    fn metadata(&self, path: &Path) -> io::Result<Metadata>;
    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>>;
    fn create_dir(&self, path: &Path, mode: u32) -> io::Result<()>;
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn hard_link(&self, original: &Path, link: &Path) -> io::Result<()>;
    fn canonicalize(&self, path: &Path) -> io::Result<PathBuf>;
    fn free_space(&self, path: &Path) -> io::Result<u64>;
}

/// An open simulated file. Each method behaves as the one of that name in [`File`](super::fs::File).
#[expect(missing_docs, reason = "documented in `fs`")]
pub trait OpenFile: Send + Sync + fmt::Debug {
    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize>;
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<usize>;
    fn seek(&self, to: SeekFrom) -> io::Result<u64>;
    fn set_len(&self, length: u64) -> io::Result<()>;
    fn set_mode(&self, mode: u32) -> io::Result<()>;
    fn metadata(&self) -> io::Result<Metadata>;
    fn sync_all(&self) -> io::Result<()>;
    fn try_lock(&self) -> Result<(), TryLockError>;
    fn try_lock_shared(&self) -> Result<(), TryLockError>;
    fn unlock(&self) -> io::Result<()>;

    /// Returns whether the file has a name or another open handle, or `None` if that is not known.
    fn is_shared(&self) -> Option<bool> {
        None
    }
}

#[cfg(feature = "simulation")]
std::thread_local! {
    static INSTALLED: std::cell::RefCell<Option<Arc<dyn System>>> =
        const { std::cell::RefCell::new(None) };
}

/// Returns the simulated system of this thread, or `None` in a real process.
#[inline]
#[must_use]
pub fn current() -> Option<Arc<dyn System>> {
    #[cfg(feature = "simulation")]
    return INSTALLED.try_with(|installed| installed.borrow().clone()).ok().flatten();
    #[cfg(not(feature = "simulation"))]
    None
}

/// Replaces the system of this thread, and returns the previous one.
#[cfg(feature = "simulation")]
pub fn install(system: Option<Arc<dyn System>>) -> Option<Arc<dyn System>> {
    INSTALLED.try_with(|installed| installed.replace(system)).ok().flatten()
}

/// Runs `work` on `system`, or on the real one if that is `None`.
#[cfg(feature = "simulation")]
pub fn enter<R>(system: Option<Arc<dyn System>>, work: impl FnOnce() -> R) -> R {
    let _leave = std::mem::DropGuard::new(install(system), |outer| drop(install(outer)));
    work()
}
