//! Disks of simulated hosts, for the stores of their groups: what was not synced when a host dies is lost, from
//! some byte on.

use std::{
    collections::BTreeMap,
    fmt, io,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};

use mosaik_driver::storage::disk::{Disk, DiskFile};
use mosaik_proto::rng::Rng;

/// A directory on the disk of a host. It outlives programs and crashes; whoever opened it before a crash can do
/// nothing with it any more.
#[derive(Clone)]
pub struct SimDisk {
    platter: Arc<Mutex<Platter>>,
    /// The life of the host in which this was opened.
    life: u64,
    lock: Option<Arc<()>>,
}

/// What lies in a directory.
pub(super) struct Platter {
    names: BTreeMap<String, u64>,
    files: BTreeMap<u64, File>,
    next: u64,
    life: u64,
    holder: Weak<()>,
    rng: Rng,
}

#[derive(Default)]
struct File {
    now: Vec<u8>,
    synced: Vec<u8>,
    /// What was done since the last sync.
    changes: Vec<Change>,
}

enum Change {
    Write(usize, Vec<u8>),
    Length(usize),
}

impl SimDisk {
    pub(super) fn open(platter: &Arc<Mutex<Platter>>) -> Self {
        let platter = Arc::clone(platter);
        let life = lock(&platter).life;
        Self { platter, life, lock: None }
    }

    /// The directory, for whoever lives.
    fn platter(&self) -> io::Result<MutexGuard<'_, Platter>> {
        let platter = lock(&self.platter);
        let lives = platter.life == self.life;
        lives.then_some(platter).ok_or_else(|| io::Error::other("the process is dead"))
    }

    fn file(&self, file: u64) -> Box<dyn DiskFile> {
        Box::new(Handle { disk: Self { lock: None, ..self.clone() }, file })
    }
}

impl Platter {
    pub(super) fn new(rng: Rng) -> Self {
        let (names, files) = (BTreeMap::new(), BTreeMap::new());
        Self { names, files, next: 0, life: 0, holder: Weak::new(), rng }
    }

    /// The host dies: of what was done to a file since its last sync a beginning survives.
    pub(super) fn lose(&mut self) {
        self.life += 1;
        self.holder = Weak::new();
        for file in self.files.values_mut() {
            let survive = self.rng.below(file.changes.len() as u64 + 1) as usize;
            let mut changes = std::mem::take(&mut file.changes).into_iter();
            changes.by_ref().take(survive).for_each(|change| change.apply(&mut file.synced));
            if let Some(Change::Write(at, mut bytes)) = changes.next() {
                bytes.truncate(self.rng.below(bytes.len() as u64 + 1) as usize);
                Change::Write(at, bytes).apply(&mut file.synced);
            }
            file.now.clone_from(&file.synced);
        }
    }

    /// Copies the directory atomically, as a volume snapshot does.
    pub(super) fn copy(&mut self) -> Self {
        let copy = |number: &u64| {
            let now = self.files[number].now.clone();
            (*number, File { synced: now.clone(), now, changes: Vec::new() })
        };
        let (names, files) = (self.names.clone(), self.names.values().map(copy).collect());
        Self { names, files, next: self.next, ..Self::new(Rng::new(self.rng.bytes())) }
    }

    fn of(&mut self, file: u64) -> io::Result<&mut File> {
        self.files.get_mut(&file).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl Change {
    fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Write(at, new) => {
                let end = at + new.len();
                bytes.resize(bytes.len().max(end), 0);
                bytes[*at..end].copy_from_slice(new);
            }
            Self::Length(length) => bytes.resize(*length, 0),
        }
    }
}

impl Disk for SimDisk {
    fn lock(&mut self) -> io::Result<()> {
        if self.lock.is_some() {
            return Ok(());
        }
        let lock = Arc::new(());
        {
            let mut platter = self.platter()?;
            if platter.holder.strong_count() > 0 {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            platter.holder = Arc::downgrade(&lock);
        }
        self.lock = Some(lock);
        Ok(())
    }

    fn entropy(&self) -> [u8; 32] {
        lock(&self.platter).rng.bytes()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.platter()?.names.keys().cloned().collect())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = self.platter()?.names.get(name).copied();
        Ok(self.file(file.ok_or(io::ErrorKind::NotFound)?))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let platter = &mut *self.platter()?;
        platter.next += 1;
        platter.files.insert(platter.next, File::default());
        platter.names.insert(name.to_owned(), platter.next);
        Ok(self.file(platter.next))
    }

    /// Names are durable at once: what becomes of others is tried in `driver/tests/store`.
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut platter = self.platter()?;
        let file = platter.names.remove(from).ok_or(io::ErrorKind::NotFound)?;
        platter.names.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.platter()?.names.remove(name).map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn sync_names(&self) -> io::Result<()> {
        self.platter().map(drop)
    }
}

#[derive(Debug)]
struct Handle {
    disk: SimDisk,
    file: u64,
}

impl Handle {
    fn change(&self, change: Change) -> io::Result<()> {
        let mut platter = self.disk.platter()?;
        let file = platter.of(self.file)?;
        change.apply(&mut file.now);
        file.changes.push(change);
        Ok(())
    }
}

impl DiskFile for Handle {
    fn length(&self) -> io::Result<u64> {
        Ok(self.disk.platter()?.of(self.file)?.now.len() as u64)
    }

    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        let mut platter = self.disk.platter()?;
        let rest = platter.of(self.file)?.now.get(at as usize..).unwrap_or_default();
        let count = into.len().min(rest.len());
        into[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<usize> {
        self.change(Change::Write(at as usize, bytes.to_vec()))?;
        Ok(bytes.len())
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.change(Change::Length(length as usize))
    }

    fn sync(&self) -> io::Result<()> {
        let mut platter = self.disk.platter()?;
        let File { synced, changes, .. } = platter.of(self.file)?;
        std::mem::take(changes).iter().for_each(|change| change.apply(synced));
        Ok(())
    }
}

fn lock(platter: &Mutex<Platter>) -> MutexGuard<'_, Platter> {
    platter.lock().unwrap_or_else(PoisonError::into_inner)
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimDisk").field("life", &self.life).finish_non_exhaustive()
    }
}
