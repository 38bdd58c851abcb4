//! The home of a node: a directory with its key, its stores and a lock.
//!
//! ```text
//! data/one/
//! ├── key           the secret key, for its owner alone
//! ├── key.pub       the id of the node, for everybody: what others dial
//! ├── lock, holder  the process that has the directory
//! └── <group>/      the store of a group
//! ```
//!
//! Two processes with one key would be one peer that contradicts itself, and two votes for one
//! member. So the lock comes before every use of the key. [`Home::open`] refuses at once if a
//! living process of this machine has the lock: the program was started twice. Any other lock may
//! be left over (a network file system keeps that of a dead host for a while), so the node exists,
//! waits, and says for whom.

mod holder;
mod lock;
pub(crate) mod swap;

use std::{
    fs, io,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, Weak},
    thread,
    time::Duration,
};

use mosaik_proto::{PeerId, crypto::SecretKey};

use self::{
    holder::Holder,
    lock::{Busy, Lock},
};
use crate::{
    background::pool,
    network::error::Error,
    sync::cell::{self, Watched},
};

const KEY: &str = "key";
const PEER: &str = "key.pub";
/// Time between two attempts at a lock.
const RETRY: Duration = Duration::from_secs(1);
/// How long a lock may be without a name: its holder writes that next.
const NAMELESS: Duration = Duration::from_secs(1);
/// How long an ending node of this process may keep its directory.
const ENDING: Duration = Duration::from_secs(10);
/// Time between two checks of a state that changes soon.
const SOON: Duration = Duration::from_millis(20);

/// The homes of this process, which tell whether a directory is about to become free.
static HOMES: Mutex<Vec<Weak<Home>>> = Mutex::new(Vec::new());

/// A directory that is ours, or will be.
#[derive(Debug)]
pub(crate) struct Home {
    dir: PathBuf,
    tenure: Watched<Tenure>,
}

#[derive(Debug)]
enum Tenure {
    /// Another process has the directory: which one, and what the user can do.
    Waits(String),
    Held(Lock),
    /// The node is ending, and still writes.
    Ending(#[expect(dead_code, reason = "held for its drop")] Option<Lock>),
    Left,
}

impl Home {
    /// Takes a directory, with the key that is in it, or this one. Runs in the pool of threads that runtimes share,
    /// because there is no runtime yet: disks may be slow, and a node of this process that has the directory needs
    /// ours to end.
    pub(crate) async fn open(
        dir: PathBuf,
        given: Option<SecretKey>,
    ) -> Result<(Arc<Self>, SecretKey), Error> {
        let answer = Arc::new(Watched::new(None));
        let open = {
            let (dir, answer) = (dir.clone(), Arc::clone(&answer));
            move || {
                let open = AssertUnwindSafe(|| Self::move_in(&dir, given.as_ref()));
                let opened = catch_unwind(open).unwrap_or_else(|_| {
                    let error = io::Error::other("opening it panicked");
                    Err(Error::DataDir { data_dir: dir, error })
                });
                answer.change(|answer| *answer = Some(opened));
            }
        };
        pool::run(Box::new(open));
        answer.until(Option::take).await
    }

    fn move_in(dir: &Path, given: Option<&SecretKey>) -> Result<(Arc<Self>, SecretKey), Error> {
        let failed = |error| Error::DataDir { data_dir: dir.to_owned(), error };
        make(dir).map_err(failed)?;
        let path = fs::canonicalize(dir).map_err(failed)?;
        let me = Holder::me();
        let tenure = match take(&path, &me).map_err(failed)? {
            Ok(lock) => Tenure::Held(lock),
            Err(Busy { holder: Some(holder), here: true, .. }) => {
                return Err(Error::Running { process: holder.process(), data_dir: dir.to_owned() });
            }
            Err(busy) => Tenure::Waits(why(&path, &busy)),
        };
        let key = key(&path, given)?;
        let home = Arc::new(Self { dir: path, tenure: Watched::new(tenure) });
        {
            let homes = &mut *cell::lock(&HOMES);
            homes.retain(|home| home.strong_count() > 0);
            homes.push(Arc::downgrade(&home));
        }
        if let Some(why) = home.waits() {
            tracing::warn!(%why, "the node takes no part yet");
            home.queue(me);
        }
        Ok((home, key))
    }

    /// The path of the directory.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// The process for which the node waits, and what the user can do. `None` if it does not wait.
    pub(crate) fn waits(&self) -> Option<String> {
        self.tenure.read(|tenure| match tenure {
            Tenure::Waits(why) => Some(why.clone()),
            _ => None,
        })
    }

    /// Resolves when the directory is ours, or is not wanted any more.
    pub(crate) async fn settled(&self) {
        self.tenure.until(|tenure| (!matches!(tenure, Tenure::Waits(_))).then_some(())).await;
    }

    /// Notes that the node is ending, so that the next one may wait for the directory.
    pub(crate) fn end(&self) {
        self.tenure.change(|tenure| {
            *tenure = match std::mem::replace(tenure, Tenure::Left) {
                Tenure::Held(lock) => Tenure::Ending(Some(lock)),
                Tenure::Waits(_) => Tenure::Ending(None),
                other => other,
            };
        });
    }

    /// Gives the directory up. Nothing may be written any more.
    pub(crate) fn leave(&self) {
        let before = self.tenure.change(|tenure| std::mem::replace(tenure, Tenure::Left));
        drop(before);
    }

    fn is_ending(&self) -> bool {
        self.tenure.read(|tenure| matches!(tenure, Tenure::Ending(_) | Tenure::Left))
    }

    /// Tries for the lock until it is ours or the home is dropped.
    fn queue(self: &Arc<Self>, me: Holder) {
        let home = Arc::downgrade(self);
        let wait = move || {
            loop {
                thread::sleep(RETRY);
                let Some(home) = home.upgrade() else { return };
                if home.waits().is_none() {
                    return;
                }
                let tenure = match try_take(&home.dir, &me) {
                    Ok(Ok(lock)) => Tenure::Held(lock),
                    Ok(Err(busy)) => Tenure::Waits(why(&home.dir, &busy)),
                    Err(error) => Tenure::Waits(format!("{}: {error}", home.dir.display())),
                };
                let unused = home.tenure.change(|now| match now {
                    Tenure::Waits(_) => std::mem::replace(now, tenure),
                    _ => tenure,
                });
                drop(unused);
            }
        };
        pool::run(Box::new(wait));
    }
}

/// The id of the node that owns a directory.
pub(crate) fn peer(dir: &Path) -> Option<PeerId> {
    let public = fs::read_to_string(dir.join(PEER)).ok().and_then(|text| text.trim().parse().ok());
    public.or_else(|| Some(SecretKey::load(dir.join(KEY)).ok()?.public()))
}

/// Describes the process that is using a directory.
pub(crate) fn user(dir: &Path) -> io::Result<Option<String>> {
    Ok(Busy::find(dir, &Holder::me())?.map(|busy| busy.name()))
}

/// True if a directory contains more than a new volume or a node without groups does.
pub(crate) fn has_data(dir: &Path) -> io::Result<bool> {
    let expected = [KEY, PEER, lock::LOCK, lock::HOLDER, swap::STAGING, "lost+found"];
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let name = name.to_string_lossy();
        if !expected.contains(&&*name) && !name.starts_with("control.") {
            return Ok(true);
        }
    }
    Ok(false)
}

fn why(dir: &Path, busy: &Busy) -> String {
    let dir = dir.display();
    let who = busy.name();
    let hint = if busy.locked {
        "; the lock of a machine that is gone may take some minutes to end".to_owned()
    } else {
        format!("; if that is gone for good, remove {dir}/holder")
    };
    format!("{dir} is in use by {who}: the node begins when it is free{hint}")
}

/// Creates the directory, readable by its owner only.
fn make(dir: &Path) -> io::Result<()> {
    if let Some(above) = dir.parent() {
        fs::create_dir_all(above)?;
    }
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(dir)
}

/// Takes the lock. Waits a moment for a holder that is about to write its name, or to end in this
/// process.
fn take(dir: &Path, me: &Holder) -> io::Result<Result<Lock, Busy>> {
    let mut waited = Duration::ZERO;
    loop {
        let busy = match try_take(dir, me)? {
            Err(busy) => busy,
            lock => return Ok(lock),
        };
        let patience = match &busy.holder {
            Some(holder) if holder == me && is_ending(dir) => ENDING,
            _ if busy.is_sure(me) => Duration::ZERO,
            _ => NAMELESS,
        };
        if waited >= patience {
            return Ok(Err(busy));
        }
        thread::sleep(SOON);
        waited += SOON;
    }
}

/// Takes the lock if it is free, and finishes a restore that was interrupted.
fn try_take(dir: &Path, me: &Holder) -> io::Result<Result<Lock, Busy>> {
    let lock = Lock::take(dir, me)?;
    if lock.is_ok() {
        swap::finish(dir)?;
    }
    Ok(lock)
}

/// True if a node of this process has the directory and is about to leave it.
fn is_ending(dir: &Path) -> bool {
    let homes = cell::lock(&HOMES).clone();
    let mut homes = homes.iter().filter_map(Weak::upgrade).filter(|home| home.dir == dir);
    homes.all(|home| home.is_ending())
}

/// The key of the directory, which never changes, because the stores in it belong to this peer.
fn key(dir: &Path, given: Option<&SecretKey>) -> Result<SecretKey, Error> {
    let failed = |error| Error::DataDir { data_dir: dir.to_owned(), error };
    let (path, public) = (dir.join(KEY), dir.join(PEER));
    let told = fs::read_to_string(&public).ok();
    let owner: Option<PeerId> = told.as_ref().and_then(|text| text.trim().parse().ok());
    let kept = match SecretKey::load(&path) {
        Ok(key) => Some(key),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(failed(error)),
    };
    let key = match (kept, given) {
        (Some(kept), _) => kept,
        (None, Some(given)) => given.clone(),
        (None, None) if owner.is_none() => SecretKey::load_or_create(&path).map_err(failed)?,
        (None, None) => {
            let owner = owner.map_or_else(String::new, |owner| owner.to_string());
            let text = format!(
                "the directory is that of the peer {owner}, whose key is not in it: put the file `key` back, or \
                 give the key by with_secret_key; to begin as another peer, use another directory"
            );
            return Err(failed(io::Error::new(io::ErrorKind::NotFound, text)));
        }
    };
    let peer = key.public();
    let (given, owner) = (given.map_or(peer, SecretKey::public), owner.unwrap_or(peer));
    if given != peer || owner != peer {
        let (key_of, given) = if given == peer { (owner, peer) } else { (peer, given) };
        return Err(Error::OtherKey { data_dir: dir.to_owned(), key_of, given });
    }
    if told.is_none_or(|text| text.trim() != peer.to_string()) {
        lock::replace(&public, &format!("{peer}\n")).map_err(failed)?;
    }
    Ok(key)
}
