//! Measures the memory and disk usage of other processes, on Linux.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::mpsc::{self, RecvTimeoutError, Sender},
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::{Context, Result};

/// The highest resident memory and disk usage of a run, in bytes.
pub struct Peaks {
    /// Resident memory.
    pub memory: u64,
    /// Allocated disk space.
    pub disk: u64,
}

/// Samples the size of some directories.
pub struct DiskPeak {
    stop: Sender<()>,
    thread: JoinHandle<u64>,
}

impl DiskPeak {
    /// Starts a thread that samples until [`finish`](Self::finish).
    pub fn watch(dirs: Vec<PathBuf>) -> Self {
        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            let mut peak = 0;
            while stopped.recv_timeout(Duration::from_millis(20)) == Err(RecvTimeoutError::Timeout)
            {
                peak = dirs.iter().map(|dir| disk_bytes(dir)).fold(peak, u64::max);
            }
            peak
        });
        Self { stop, thread }
    }

    /// Returns the largest size that one directory had.
    pub fn finish(self) -> u64 {
        drop(self.stop);
        self.thread.join().expect("sampling does not panic")
    }
}

/// Returns the bytes allocated to the files below a directory.
pub fn disk_bytes(dir: &Path) -> u64 {
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => disk_bytes(&entry.path()),
        #[cfg(unix)]
        Ok(metadata) => std::os::unix::fs::MetadataExt::blocks(&metadata) * 512,
        // The file was deleted after it was listed.
        _ => 0,
    };
    fs::read_dir(dir).into_iter().flatten().flatten().map(size).sum()
}

/// Returns a size in `/proc/PID/status`, such as `VmHWM:`.
pub fn status_bytes(pid: u32, field: &str) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let size = status.lines().find_map(|line| line.strip_prefix(field)?.trim().strip_suffix(" kB"));
    Ok(size.with_context(|| format!("no {field} in the status"))?.parse::<u64>()? * 1_024)
}
