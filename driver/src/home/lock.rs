//! The lock that keeps other processes out of a data directory.
//!
//! There are two files: `lock`, whose lock shows that its holder lives, and `holder`, which names
//! it. Where the file system has no locks, the file `holder` is the lock: it is created only if it
//! does not exist, and taken from a dead holder. Nodes of one process are told apart by a list,
//! because some systems let a process take its own locks again.

use std::{
    collections::BTreeSet,
    fs::{self, File, OpenOptions, TryLockError},
    hash::{BuildHasher, RandomState},
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::Mutex,
    thread,
    time::Duration,
};

use super::holder::{Fate, Holder};
use crate::sync::cell::lock;

pub(super) const LOCK: &str = "lock";
pub(super) const HOLDER: &str = "holder";
/// Attempts at a name that another process takes, or is about to write, and the time between them.
const TRIES: usize = 20;
const PAUSE: Duration = Duration::from_millis(50);

/// Directories that this process holds.
static HELD: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// A directory that is ours. Dropping this value lets others in.
#[derive(Debug)]
pub(super) struct Lock {
    dir: PathBuf,
    /// `None` until the directory is ours.
    file: Option<File>,
}

/// A directory that another process has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Busy {
    /// The holder, if that could be read.
    pub(super) holder: Option<Holder>,
    /// True if the holder is a running process of this machine.
    pub(super) here: bool,
    /// True if the system keeps a lock for the holder; otherwise there is only a file that names
    /// it.
    pub(super) locked: bool,
}

impl Lock {
    /// Takes a directory. `dir` must be its only path in this process.
    pub(super) fn take(dir: &Path, me: &Holder) -> io::Result<Result<Self, Busy>> {
        if !lock(&HELD).insert(dir.to_owned()) {
            return Ok(Err(Busy { holder: Some(me.clone()), here: true, locked: true }));
        }
        let mut this = Self { dir: dir.to_owned(), file: None };
        let mut options = OpenOptions::new();
        let file =
            options.read(true).write(true).create(true).truncate(false).open(dir.join(LOCK))?;
        let name = dir.join(HOLDER);
        let busy = match file.try_lock() {
            Ok(()) => this.distrust(&name, me)?,
            Err(TryLockError::WouldBlock) => Some(Busy::judge(Holder::read(&name)?, me, true)),
            // Not every file system has locks, and each reports that in its own way.
            Err(TryLockError::Error(error)) => {
                tracing::debug!(dir = %dir.display(), %error, "no locks here: a name has to do");
                take_name(&name, me)?
            }
        };
        if let Some(busy) = busy {
            return Ok(Err(busy));
        }
        this.file = Some(file);
        Ok(Ok(this))
    }

    /// Checks the name after the lock was taken. A file system may grant locks and not keep them,
    /// so a living process that names itself as holder still has the directory.
    fn distrust(&self, name: &Path, me: &Holder) -> io::Result<Option<Busy>> {
        let other = Holder::read(name)?.filter(|other| other != me);
        if other.as_ref().is_some_and(|other| other.fate(me) == Fate::Lives) {
            return Ok(Some(Busy { holder: other, here: true, locked: false }));
        }
        // Others only learn our name from this file, so a full disk does not stop the node.
        if let Err(error) = replace(name, &me.to_string()) {
            tracing::debug!(dir = %self.dir.display(), %error, "others will not see who has the directory");
        }
        Ok(None)
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        if let Some(file) = self.file.take() {
            let _ = fs::remove_file(self.dir.join(HOLDER));
            drop(file);
        }
        lock(&HELD).remove(&self.dir);
    }
}

impl Busy {
    /// Finds the user of a directory without creating or changing a file.
    pub(super) fn find(dir: &Path, me: &Holder) -> io::Result<Option<Self>> {
        let locked = match File::open(dir.join(LOCK)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => match file?.try_lock_shared() {
                Ok(()) => return Ok(None),
                Err(error) => matches!(error, TryLockError::WouldBlock),
            },
        };
        let busy = Self::judge(Holder::read(&dir.join(HOLDER))?, me, locked);
        Ok((locked || busy.here).then_some(busy))
    }

    pub(super) fn name(&self) -> String {
        self.holder.as_ref().map_or_else(|| "somebody else".to_owned(), Holder::name)
    }

    fn judge(holder: Option<Holder>, me: &Holder, locked: bool) -> Self {
        let here = holder.as_ref().is_some_and(|holder| match holder.fate(me) {
            Fate::Lives => true,
            Fate::Unknown => locked,
            Fate::Ended | Fate::Elsewhere => false,
        });
        Self { holder, here, locked }
    }

    /// False if the named holder has ended: then another one has come, or the lock is about to end.
    pub(super) fn is_sure(&self, me: &Holder) -> bool {
        self.here || self.holder.as_ref().is_some_and(|holder| holder.fate(me) != Fate::Ended)
    }
}

/// Takes the directory by creating the file that names us. `None` if it is ours.
fn take_name(name: &Path, me: &Holder) -> io::Result<Option<Busy>> {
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
            // Another process is about to write its name, or died before it could.
            None if attempt < TRIES / 2 => thread::sleep(PAUSE),
            None => set_aside(name, None)?,
            // A file that names this process is left from an end that could not remove it.
            Some(other) if other == me || other.fate(me) == Fate::Ended => {
                set_aside(name, Some(other))?;
            }
            Some(_) => return Ok(Some(Busy::judge(holder, me, false))),
        }
    }
    Ok(Some(Busy::judge(Holder::read(name)?, me, false)))
}

/// Removes the file of a dead holder. If another process has replaced it meanwhile, that file is
/// put back.
fn set_aside(name: &Path, dead: Option<&Holder>) -> io::Result<()> {
    let aside = beside(name);
    match fs::rename(name, &aside) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    }
    let moved = Holder::read(&aside)?;
    if moved.is_some() && moved.as_ref() != dead && !name.try_exists()? {
        return fs::rename(&aside, name);
    }
    fs::remove_file(&aside)
}

/// Replaces the content of a file; readers see the old text or the new one.
pub(super) fn replace(path: &Path, text: &str) -> io::Result<()> {
    let new = beside(path);
    let written = File::create_new(&new).and_then(|mut file| {
        file.write_all(text.as_bytes())?;
        fs::rename(&new, path)
    });
    if written.is_err() {
        let _ = fs::remove_file(&new);
    }
    written
}

/// A name in the same folder that no other file has.
fn beside(path: &Path) -> PathBuf {
    let random = RandomState::new().hash_one(std::process::id());
    path.with_added_extension(format!("{random:016x}.new"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_does_where_there_are_no_locks() {
        let dir = std::env::temp_dir().join(format!("mosaik-lock-{}", std::process::id()));
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir_all(&dir).unwrap();
        let (name, me) = (dir.join(HOLDER), Holder::me());
        assert_eq!(take_name(&name, &me).unwrap(), None, "nobody has it");
        assert_eq!(take_name(&name, &me).unwrap(), None, "left by ourselves");
        fs::write(&name, "mosa").unwrap();
        assert_eq!(take_name(&name, &me).unwrap(), None, "left by one who died writing it");
        #[cfg(target_os = "linux")]
        {
            let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
            let text = me.to_string();
            let mine = format!("process {}\n", me.process());
            let theirs = format!("process {}\n", child.id());
            let text = text.replace(&mine, &theirs);
            let started = text.find("started").unwrap();
            fs::write(&name, &text[..started]).unwrap();
            let busy = take_name(&name, &me).unwrap().unwrap();
            assert!(busy.here && busy.holder.unwrap().process() == child.id());
            child.kill().unwrap();
            child.wait().unwrap();
            assert_eq!(take_name(&name, &me).unwrap(), None, "its process is dead");
        }
        assert_eq!(Holder::read(&name).unwrap(), Some(me));
        fs::remove_dir_all(dir).unwrap();
    }
}
