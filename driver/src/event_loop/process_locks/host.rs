//! Finds the directories of a host in which a released lock is a proof.

use std::{io, path::Path, sync::Arc};

use mosaik_os::internal::{fs, simulation};

use super::directory::Directory;
use crate::{
    bootstrap::address_book::{Books, HostBook},
    runtime::DynRuntime,
};

const SUBDIRECTORY: &str = "processes";
const SIMULATED_DIR: &str = "/run/mosaik";

/// The host on which a node runs. Its methods block.
#[derive(Clone)]
pub(super) enum Host {
    /// The address book chooses the runtime directories, and checks that they are this user's.
    Real(HostBook),
    Simulated {
        boot: Arc<str>,
    },
}

impl Host {
    /// Returns `None` if a simulated node would reach real files. Does not block.
    pub(super) fn of(runtime: &DynRuntime, books: &Books) -> Option<Self> {
        if let Some(system) = simulation::current() {
            let boot = format!("{} {}", system.host_name(), system.reboots());
            return Some(Self::Simulated { boot: boot.into() });
        }
        (!runtime.has_virtual_time()).then(|| Self::Real(books.host_or_standard()))
    }

    /// Returns the directory for this node's lock.
    pub(super) fn create_directory(&self) -> io::Result<Directory> {
        let parent = match self {
            Self::Real(book) => book.create_directory()?,
            Self::Simulated { .. } => Path::new(SIMULATED_DIR),
        };
        fs::create_private_dir_all(parent.join(SUBDIRECTORY))?;
        self.open(parent)
    }

    /// Returns the directories that may have the locks of other nodes.
    pub(super) fn directories(&self) -> Vec<Directory> {
        let parents = match self {
            Self::Real(book) => book.directories().collect(),
            Self::Simulated { .. } => vec![Path::new(SIMULATED_DIR)],
        };
        parents.into_iter().filter_map(|parent| self.open(parent).ok()).collect()
    }

    fn open(&self, parent: &Path) -> io::Result<Directory> {
        let path = parent.join(SUBDIRECTORY);
        let boot = match self {
            Self::Real(_) => {
                check_private(&path, parent)?;
                boot_id_for(&path)?
            }
            Self::Simulated { boot } => boot.to_string(),
        };
        Ok(Directory { path, boot })
    }
}

/// Fails unless only the owner of `parent` can write to the directory.
fn check_private(path: &Path, parent: &Path) -> io::Result<()> {
    let user = |metadata: &fs::Metadata| metadata.owner.map(|(user, _)| user);
    let metadata = fs::symlink_metadata(path)?;
    let is_private = metadata.is_dir()
        && metadata.mode.is_some_and(|mode| mode & 0o022 == 0)
        && user(&metadata) == user(&fs::metadata(parent)?);
    if is_private { Ok(()) } else { Err(io::ErrorKind::PermissionDenied.into()) }
}

/// Returns the kernel's boot id, if that kernel alone keeps the locks of this directory. A network
/// or FUSE file system can lose the lock of a process that still runs.
#[cfg(target_os = "linux")]
fn boot_id_for(path: &Path) -> io::Result<String> {
    const LOCAL: [u32; 9] = [
        0x0102_1994, // tmpfs
        0x8584_58f6, // ramfs
        0x0000_ef53, // ext2, ext3, ext4
        0x5846_5342, // XFS
        0x9123_683e, // Btrfs
        0xf2f5_2010, // F2FS
        0x2fc1_2fc1, // ZFS
        0xca45_1a4e, // bcachefs
        0x794c_7630, // overlayfs
    ];
    if !LOCAL.contains(&(rustix::fs::statfs(path)?.f_type as u32)) {
        return Err(io::Error::other("its file system is not known to be local"));
    }
    match fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim() {
        "" => Err(io::Error::other("the kernel has no boot id")),
        boot => Ok(boot.to_owned()),
    }
}

#[cfg(not(target_os = "linux"))]
fn boot_id_for(_: &Path) -> io::Result<String> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[test]
    fn node_04_only_private_directories_on_known_file_systems_are_used() {
        let dir = mosaik_testkit::RuntimeDir::new();
        let host = Host::Real(HostBook::at(dir.path()));
        assert!(host.directories().is_empty());
        let created = host.create_directory().unwrap();
        for path in [&*created.path, dir.path()] {
            assert_eq!(host.directories().len(), 1);
            let opened = fs::File::open(path).unwrap();
            opened.set_mode(0o777).unwrap();
            assert!(host.directories().is_empty() && host.create_directory().is_err());
            opened.set_mode(0o700).unwrap();
        }
        assert!(boot_id_for(Path::new("/proc")).is_err());
    }
}
