//! Finds damage in the files of a running node, and repairs it from memory (STORE-80 to STORE-84).
//!
//! ```text
//!   background check ─┐                     ┌─ open:   small files, snapshot, log ─► check again
//!   backup ───────────┼─► check one store ──┤
//!   a failed read ────┘                     └─ closed: warn
//! ```
//!
//! Every repair begins with a check, because an error that a backup or a read meets may come from a
//! file that was being replaced.

mod schedule;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    pin::pin,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use futures_util::future::{Either, select};
use metrics::Counter;
use mosaik_proto::{
    ids::GroupId,
    internal::sorted::SortedMap,
    raft::{Lineage, Run},
};
use mosaik_storage::internal::{Background, Directory, Request, Verifier};

use crate::{
    storage::{LogStore, StoreError},
    sync::{
        oneshot,
        watch::{Watched, lock},
    },
};

/// The bytes per second that the background check reads.
const READ_RATE: u64 = 8 * 1024 * 1024;
/// The passes over a store whose files keep changing, before it is left to the next check.
const ATTEMPTS: usize = 3;
/// How long a repair may take, in addition to the time of reading the store at [`READ_RATE`].
const PATIENCE: Duration = Duration::from_secs(60);

/// The reason why a closed store is not repaired. It is also the encoding of `FailureReason::NotOpen`.
pub(crate) const NOT_OPEN: &str = "the group is not open on this node";

/// The stores of a node that are open, and the damage that was found in its files.
#[derive(Debug)]
pub(crate) struct Repairs {
    background: Background,
    data_dir: Option<PathBuf>,
    count: Counter,
    open: Mutex<SortedMap<GroupId, Entry>>,
    /// The open stores in which a read has failed.
    suspects: Watched<BTreeSet<GroupId>>,
    /// The open stores whose repair has failed.
    retries: Watched<BTreeSet<GroupId>>,
    /// The stores with damage that was logged and remains.
    unrepaired: Mutex<SortedMap<GroupId, StoreError>>,
}

/// The store of a group or an eventual collection, whose contents are also in memory.
pub(crate) trait OpenStore: Send + Sync {
    /// Returns false once the store is being closed.
    fn is_open(&self) -> bool;

    /// Queues a request for the store's thread.
    fn submit(&self, request: Request);

    /// Stores a new snapshot if there are snapshots, and then submits [`rewrite_log`].
    fn rewrite(&self, done: Rewritten);
}

/// Receives the outcome of [`rewrite_log`].
pub(crate) type Rewritten = oneshot::Sender<Result<(), StoreError>>;

/// Returns the request that writes a log to new files, and notifies those who wait for it.
pub(crate) fn rewrite_log(lineage: Lineage, runs: Vec<Run>, waiting: Vec<Rewritten>) -> Request {
    Request::Call(Box::new(move |store| {
        let result = store.rewrite_log(lineage, &runs);
        for done in waiting {
            _ = done.send(result.clone());
        }
    }))
}

/// A store's link to the repairs of its node.
#[derive(Debug)]
pub(crate) struct Registration {
    repairs: Arc<Repairs>,
    id: GroupId,
    path: PathBuf,
}

impl Registration {
    /// Returns `None` for a store whose files the node does not know.
    pub(crate) fn new(repairs: &Arc<Repairs>, id: GroupId, store: &dyn LogStore) -> Option<Self> {
        Some(Self { repairs: Arc::clone(repairs), id, path: store.directory()?.to_owned() })
    }

    /// Returns the directory of the store.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Makes a store that has been loaded available for repairs.
    pub(crate) fn on_loaded(&self, store: Weak<dyn OpenStore>) {
        // Loading has verified the files, or replaced them.
        lock(&self.repairs.unrepaired).remove(&self.id);
        lock(&self.repairs.open).insert(self.id, Entry { path: self.path.clone(), store });
    }

    /// Repairs the files that a backup would copy or miss without noticing damage.
    pub(crate) async fn repair_files(&self) {
        self.repairs.repair_files(self.id).await;
    }

    /// Has the store checked soon, because a read has failed or a file is missing.
    pub(crate) fn suspect(&self) {
        self.repairs.suspects.change_if(|suspects| suspects.insert(self.id));
    }
}

#[derive(derive_more::Debug)]
#[debug("{path:?}")]
struct Entry {
    path: PathBuf,
    store: Weak<dyn OpenStore>,
}

/// How fast a check reads.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pace {
    Background,
    Unlimited,
}

/// The result of reading a store.
#[derive(Default)]
struct Checked {
    bytes: u64,
    damage: Option<StoreError>,
}

impl Repairs {
    pub(crate) fn new(background: Background, data_dir: Option<PathBuf>, count: Counter) -> Self {
        Self {
            background,
            data_dir,
            count,
            open: Mutex::default(),
            suspects: Watched::default(),
            retries: Watched::default(),
            unrepaired: Mutex::default(),
        }
    }

    /// Checks a store at full speed, and repairs it. Fails with the reason if damage remains.
    pub(crate) async fn repair(&self, id: GroupId) -> Result<(), String> {
        self.check(id, Pace::Unlimited).await.1
    }

    /// Returns the damage that the last check of a store has found and not repaired.
    pub(crate) fn unrepaired(&self, id: &GroupId) -> Option<StoreError> {
        lock(&self.unrepaired).get(id).cloned()
    }

    /// STORE-82: repairs the files of an open store that need no check of its log.
    async fn repair_files(&self, id: GroupId) {
        let Some((_, store)) = self.find(&id) else { return };
        let (done, repaired) = oneshot::channel();
        store.submit(Request::Call(Box::new(move |store| _ = done.send(store.repair_files()))));
        self.on_files_repaired(&repaired.await.unwrap_or_default());
    }

    fn on_files_repaired(&self, paths: &[PathBuf]) {
        for path in paths {
            self.count.increment(1);
            tracing::warn!(
                ?path,
                "a file was corrupt or missing, and was rewritten from memory; check the disk"
            );
        }
    }

    fn find(&self, id: &GroupId) -> Option<(PathBuf, Arc<dyn OpenStore>)> {
        let (path, store) = {
            let open = lock(&self.open);
            let entry = open.get(id)?;
            (entry.path.clone(), entry.store.upgrade()?)
        };
        store.is_open().then_some((path, store))
    }

    /// Checks and repairs a store. Returns the bytes that it read, and why damage remains.
    async fn check(&self, id: GroupId, pace: Pace) -> (u64, Result<(), String>) {
        self.repair_files(id).await;
        let open = self.find(&id).map(|(path, _)| path);
        let is_open = open.is_some();
        let closed = || Some(self.data_dir.as_ref()?.join(id.to_string()));
        let Some(path) = open.or_else(closed) else { return (0, Ok(())) };
        let Checked { bytes, damage } = self.find_damage(&path, is_open, pace).await;
        let Some(damage) = damage else {
            lock(&self.unrepaired).remove(&id);
            return (bytes, Ok(()));
        };
        let result = self.rewrite(id, bytes).await;
        if result.is_err() && is_open {
            self.retries.change_if(|retries| retries.insert(id));
        }
        match &result {
            Ok(()) => {
                lock(&self.unrepaired).remove(&id);
                self.count.increment(1);
                tracing::warn!(?path, %damage, "a store was corrupt, and was rewritten from memory; check the disk");
            }
            Err(why) if lock(&self.unrepaired).insert(id, damage.clone()).is_none() => {
                tracing::error!(
                    ?path,
                    %damage,
                    why,
                    "a store is corrupt and was not repaired; when it is next opened, it is set aside and \
                     refilled by other members. If there are none, `mosaik recover` keeps its intact part"
                )
            }
            Err(_) => {}
        }
        (bytes, result)
    }

    /// Replaces the snapshot and the log of a store, and checks the new files.
    async fn rewrite(&self, id: GroupId, bytes: u64) -> Result<(), String> {
        let (path, store) = self.find(&id).ok_or(NOT_OPEN)?;
        let (done, rewritten) = oneshot::channel();
        store.rewrite(done);
        drop(store);
        let timeout = self.background.sleep(PATIENCE + reading_time(bytes));
        match select(pin!(rewritten), timeout).await {
            Either::Left((Ok(result), _)) => result.map_err(|error| error.to_string())?,
            Either::Left((Err(_), _)) => return Err("the store was closed or has failed".into()),
            Either::Right(_) => return Err("its new snapshot is not written yet".into()),
        }
        match self.find_damage(&path, true, Pace::Unlimited).await.damage {
            None => Ok(()),
            Some(damage) => Err(format!("no new snapshot could be stored, and {damage}")),
        }
    }

    /// Reads a store until one pass succeeds, or two find the same damage.
    async fn find_damage(&self, path: &Path, is_open: bool, pace: Pace) -> Checked {
        let mut checked = Checked::default();
        let mut previous = None;
        for _ in 0..ATTEMPTS {
            let result = self.verify(path, is_open, pace, &mut checked.bytes).await;
            let Some(damage) = result.err().filter(Verifier::is_damage) else { break };
            let description = Some(damage.to_string());
            if description == previous {
                checked.damage = Some(damage);
                break;
            }
            previous = description;
        }
        checked
    }

    async fn verify(
        &self,
        path: &Path,
        is_open: bool,
        pace: Pace,
        total: &mut u64,
    ) -> Result<(), StoreError> {
        let mut verifier = Verifier::new(is_open);
        loop {
            let disk = Directory::read_only(path);
            let step = move || (verifier.step(&disk), verifier);
            let (bytes, returned) = self.background.run_and_wait(step).await;
            verifier = returned;
            let Some(bytes) = bytes? else { return Ok(()) };
            *total += bytes;
            if pace == Pace::Background {
                self.background.sleep(reading_time(bytes)).await;
            }
        }
    }
}

fn reading_time(bytes: u64) -> Duration {
    Duration::from_secs_f64(bytes as f64 / READ_RATE as f64)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use mosaik_proto::time::Instant;
    use mosaik_storage::internal::{Backend, Cancel, Work};

    use super::*;

    /// A runtime that drops all work.
    struct ShuttingDown;

    impl Backend for ShuttingDown {
        fn now(&self) -> Instant {
            Instant::ZERO
        }

        fn run(&self, _: Work) {}

        fn call_at(&self, _: Instant, _: Cancel, _: Work) {}
    }

    #[test]
    fn checks_yield_to_a_runtime_that_shuts_down() {
        let repairs = Repairs::new(Background::new(ShuttingDown), None, Counter::noop());
        assert_eq!(repairs.background.sleep(PATIENCE).now_or_never(), None);
        assert_eq!(repairs.run(Vec::new).now_or_never(), None);
    }
}
