//! A directory of a simulated file system, as the [`Disk`] of a log store.

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use mosaik_driver::internal::storage::disk::{Disk, DiskFile};
use mosaik_proto::host::{
    fs::{File, OpenOptions},
    simulation::{FileSystem as _, OpenFile},
};

use super::{
    host::Host,
    volume::{ProcessFiles, Volume},
};

/// A directory on a host's simulated disk. Its contents survive crashes, but handles opened before
/// a crash fail afterwards.
#[derive(Clone)]
pub struct SimDisk {
    host: Host,
    files: Arc<ProcessFiles>,
    path: PathBuf,
    lock: Option<Arc<dyn OpenFile>>,
}

impl Host {
    /// A directory on the disk of this host, for the store of a group:
    /// `with_log_storage(Wal::on(Box::new(host.disk("group"))))`.
    ///
    /// It is not part of the host's [`Volume`], and loses unsynced data however the process ends.
    #[must_use]
    pub fn disk(&self, name: &str) -> SimDisk {
        let path = Path::new("/").join(blake3::hash(name.as_bytes()).to_hex().as_str());
        let volume = Volume::of_disks(&self.kernel, self.id);
        volume.create_directories(&path).expect("this volume has no capacity");
        let process = self.kernel.with(|state| state.hosts[self.id.0].system.program_or_new());
        let files = Arc::new(ProcessFiles { volume, process });
        SimDisk { host: self.clone(), files, path, lock: None }
    }
}

impl SimDisk {
    fn directory(&self) -> io::Result<Box<dyn OpenFile>> {
        self.files.open(&self.path, OpenOptions::new().read(true))
    }

    fn file(&self, name: &str, options: &mut OpenOptions) -> io::Result<Box<dyn DiskFile>> {
        let file = self.files.open(&self.path.join(name), options.read(true).write(true))?;
        Ok(Box::new(File::Simulated(file)))
    }
}

/// Names are durable at once. A data directory also covers changes of names that a crash undoes.
impl Disk for SimDisk {
    fn lock(&mut self) -> io::Result<()> {
        if self.lock.is_none() {
            let directory = self.directory()?;
            directory.try_lock()?;
            self.lock = Some(directory.into());
        }
        Ok(())
    }

    fn entropy(&self) -> [u8; 32] {
        let number = self.host.kernel.with(|state| state.number());
        self.host.rng(&format!("disk {number}")).bytes()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let entries = self.files.read_dir(&self.path)?;
        Ok(entries.iter().map(|entry| entry.file_name().to_string_lossy().into()).collect())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.file(name, &mut OpenOptions::new())
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = self.file(name, OpenOptions::new().create(true).truncate(true))?;
        self.sync_names()?;
        Ok(file)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.files.rename(&self.path.join(from), &self.path.join(to))?;
        self.sync_names()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.files.remove_file(&self.path.join(name))?;
        self.sync_names()
    }

    fn sync_names(&self) -> io::Result<()> {
        self.directory()?.sync_all()
    }
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimDisk").field("host", &self.host).finish_non_exhaustive()
    }
}
