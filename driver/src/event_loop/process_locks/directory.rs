//! A directory with one lock file for each run of a node. All functions block.
//!
//! A file is locked before it is written, so a complete file without a lock was released. It names
//! its own inode and the boot, because a copy of it, or of its disk, has no lock either.

use std::{
    io::{self, Read as _, Write as _},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use mosaik_os::internal::fs::{self, File};
use mosaik_proto::{PeerId, groups::ProcessId, internal::sorted::sort};

/// The number of files of ended runs that are kept.
const ENDED_MAX: usize = 256;
/// The number of files that one pruning examines.
const SCAN_MAX: usize = 16_384;
const FILE_BYTES_MAX: u64 = 512;
/// The time for which an empty file may belong to a node that is about to lock it.
const CREATION_TIME: Duration = Duration::from_secs(60);
/// Appended when pruning first finds a file unlocked, to date the end of its run. It is no proof.
const SEEN: &[u8] = b"seen unlocked\n";

/// A directory of lock files, as one boot of the kernel sees it.
pub(super) struct Directory {
    pub(super) path: PathBuf,
    pub(super) boot: String,
}

impl Directory {
    /// Creates the file of a run, which is locked until the result is dropped. Programs that this
    /// process starts do not inherit it.
    pub(super) fn lock(&self, run: Run) -> io::Result<File> {
        let path = self.path.join(run.name());
        // A runtime with fixed entropy repeats its ids, and the old file would testify against it.
        _ = fs::remove_file(&path);
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        file.try_lock()?;
        // Nothing may fail after the last byte, because an error releases the lock.
        file.write_all(self.record(run, &file)?.as_bytes())?;
        Ok(file)
    }

    /// Returns true if the run held its lock here, and no longer does.
    pub(super) fn has_ended(&self, run: Run) -> bool {
        if run.process == ProcessId::ALL {
            let runs = self.runs_of(run.peer);
            return !runs.is_empty() && runs.into_iter().all(|run| self.has_ended(run));
        }
        let Ok((file, content)) = read(&self.path.join(run.name())) else { return false };
        // The content comes first, so that no witness takes the lock before its owner. The lock is
        // shared, so that witnesses do not mistake each other for the owner.
        self.record(run, &file).is_ok_and(|record| content.starts_with(record.as_bytes()))
            && file.try_lock_shared().is_ok()
            // A living owner empties a file before it releases it.
            && file.metadata().is_ok_and(|it| it.len > 0)
    }

    /// Removes the files of all but the runs that ended last. The time of creation would not do: the
    /// oldest file is often that of the process which this one replaces.
    pub(super) fn prune(&self) {
        let Ok(entries) = fs::read_dir(&self.path) else { return };
        let paths = entries.take(SCAN_MAX).flatten().map(|entry| entry.path);
        let locks = paths.filter(|path| path.extension().is_some_and(|it| it == "lock"));
        let mut ended: Vec<_> = locks.filter_map(|path| Some((date_end(&path)?, path))).collect();
        sort(&mut ended);
        for (_, path) in ended.iter().rev().skip(ENDED_MAX) {
            _ = fs::remove_file(path);
        }
    }

    fn runs_of(&self, peer: PeerId) -> Vec<Run> {
        let prefix = format!("{peer}-");
        let run = |path: PathBuf| {
            let number = path.file_stem()?.to_str()?.strip_prefix(&prefix)?;
            let process = ProcessId(u64::from_str_radix(number, 16).ok()?.to_be_bytes());
            (process != ProcessId::ALL).then_some(Run { peer, process })
        };
        let entries = fs::read_dir(&self.path).into_iter().flatten().take(SCAN_MAX);
        entries.flatten().filter_map(|entry| run(entry.path)).collect()
    }

    fn record(&self, run: Run, file: &File) -> io::Result<String> {
        let (device, inode) = file.metadata()?.id.ok_or(io::ErrorKind::Unsupported)?;
        Ok(format!("name {}\nboot {}\ninode {device} {inode}\n", run.name(), self.boot))
    }
}

/// Returns when a file was first seen unlocked, or `None` if it may be in use.
fn date_end(path: &Path) -> Option<SystemTime> {
    let (file, content) = read(path).ok()?;
    let modified = file.metadata().ok()?.modified?;
    if content.is_empty() {
        return (fs::now().duration_since(modified).ok()? > CREATION_TIME).then_some(modified);
    }
    file.try_lock_shared().ok()?;
    if content.ends_with(SEEN) {
        return Some(modified);
    }
    if let Ok(writer) = File::options().write(true).open(path) {
        _ = writer.write_at(SEEN, content.len() as u64);
    }
    Some(fs::now())
}

fn read(path: &Path) -> io::Result<(File, Vec<u8>)> {
    // A link may lead to another file system, and opening a pipe would block.
    if !fs::symlink_metadata(path)?.is_file() {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let file = File::open(path)?;
    let mut content = Vec::new();
    (&file).take(FILE_BYTES_MAX).read_to_end(&mut content)?;
    Ok((file, content))
}

/// One run of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Run {
    pub(super) peer: PeerId,
    pub(super) process: ProcessId,
}

impl Run {
    pub(super) fn name(self) -> String {
        format!("{}-{:016x}.lock", self.peer, u64::from_be_bytes(self.process.0))
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use mosaik_testkit::{Process, TempDir, blocking::eventually};

    use super::*;

    fn run(number: usize) -> Run {
        Run { peer: PeerId::from_bytes([1; 32]), process: ProcessId((number as u64).to_be_bytes()) }
    }

    fn directory(dir: &TempDir, boot: &str) -> Directory {
        Directory { path: dir.path().to_owned(), boot: boot.into() }
    }

    #[test]
    fn node_04_a_released_lock_is_a_proof_beside_children_nodes_and_witnesses() {
        let dir = TempDir::new();
        let locks = directory(&dir, "a");
        let [first, _second] = [1, 2].map(|number| locks.lock(run(number)).unwrap());
        let _child = Process::start("a child", &mut std::process::Command::new("cat"));
        assert!(!locks.has_ended(run(1)));
        drop(first);
        eventually(|| locks.has_ended(run(1)));
        assert!(!locks.has_ended(Run { process: ProcessId::ALL, ..run(1) }), "the second lives");
        let witness = File::open(dir.join(run(1).name())).unwrap();
        witness.try_lock_shared().unwrap();
        assert!(locks.has_ended(run(1)) && !locks.has_ended(run(2)));
    }

    #[test]
    fn node_04_a_missing_copied_incomplete_or_earlier_file_proves_nothing() {
        let [dir, copy] = [(); 2].map(|()| TempDir::new());
        let locks = directory(&dir, "a");
        assert!(!locks.has_ended(run(1)));
        locks.lock(run(1)).unwrap().unlock().unwrap();
        assert!(locks.has_ended(run(1)) && !directory(&dir, "b").has_ended(run(1)));
        let name = run(1).name();
        let content = fs::read(dir.join(&name)).unwrap();
        copy.write(&name, &content);
        assert!(!directory(&copy, "a").has_ended(run(1)));
        for length in 0..content.len() {
            dir.write(&name, &content[..length]);
            locks.prune();
            assert!(!locks.has_ended(run(1)), "{length} bytes");
        }
    }

    #[test]
    fn pruning_keeps_live_runs_and_those_that_ended_last() {
        let dir = TempDir::new();
        let locks = directory(&dir, "a");
        let oldest = locks.lock(run(0)).unwrap();
        for number in 1..ENDED_MAX + 10 {
            locks.lock(run(number)).unwrap().unlock().unwrap();
        }
        locks.prune();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), ENDED_MAX + 1);
        oldest.unlock().unwrap();
        locks.prune();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), ENDED_MAX);
        assert!(locks.has_ended(run(0)));
    }
}
