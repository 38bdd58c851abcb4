//! Decides when a node checks its files (STORE-83).

use std::{
    collections::BTreeSet,
    mem::take,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join3;
use mosaik_os::internal::fs;
use mosaik_proto::ids::GroupId;

use super::{Pace, Repairs};
use crate::sync::watch::lock;

/// The pause before the first pass, and the shortest one between two.
const PAUSE_MIN: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(24 * 3_600);
/// The first and the longest pause before a failed repair of an open store is repeated.
const RETRY_MIN: Duration = Duration::from_secs(10);
const RETRY_MAX: Duration = Duration::from_secs(600);
/// The bytes of a pass for which the next one waits a second. This bounds the average cost.
const AVERAGE_RATE: u64 = 64 * 1024;
/// The least that a store counts as, for the cost of opening its files.
const STORE_LEAST_BYTES: u64 = 256 * 1024;
/// The wait before a store is checked in which a read has failed. A directory that is being deleted is
/// gone by then.
const SUSPECT_DELAY: Duration = Duration::from_secs(1);
/// The pause after such a check has not helped, because the read keeps failing.
const SUSPECT_PAUSE: Duration = Duration::from_secs(60);

impl Repairs {
    /// Checks the node's files for as long as the future is polled. `node_files` blocks, repairs the
    /// files that belong to no store, and returns their paths.
    pub(crate) async fn run(&self, node_files: impl Fn() -> Vec<PathBuf> + Send + Sync + 'static) {
        let periodic = self.check_periodically(Arc::new(node_files));
        join3(periodic, self.check_suspects(), self.retry_repairs()).await;
    }

    async fn check_periodically(&self, node_files: Arc<dyn Fn() -> Vec<PathBuf> + Send + Sync>) {
        let mut pause = PAUSE_MIN;
        if self.data_dir.is_some() {
            // The first call takes the copies that later ones compare with.
            let node_files = Arc::clone(&node_files);
            self.on_files_repaired(&self.background.run_and_wait(move || node_files()).await);
        }
        loop {
            self.background.sleep(pause).await;
            lock(&self.open).retain(|_, entry| entry.store.strong_count() > 0);
            let mut stores: BTreeSet<_> = lock(&self.open).keys().copied().collect();
            if let Some(dir) = self.data_dir.clone() {
                let node_files = Arc::clone(&node_files);
                let list = move || (node_files(), stores_in(&dir));
                let (repaired, stored) = self.background.run_and_wait(list).await;
                self.on_files_repaired(&repaired);
                stores.extend(stored);
            }
            lock(&self.unrepaired).retain(|id, _| stores.contains(id));
            pause = self.check_all(stores).await;
        }
    }

    /// Makes one pass, and returns the pause before the next.
    async fn check_all(&self, stores: BTreeSet<GroupId>) -> Duration {
        let mut total = 0;
        for id in stores {
            let (bytes, _) = self.check(id, Pace::Background).await;
            total += bytes.max(STORE_LEAST_BYTES);
        }
        Duration::from_secs(total / AVERAGE_RATE).clamp(PAUSE_MIN, PAUSE_MAX)
    }

    /// Repeats failed repairs, because a full disk may have room by then.
    async fn retry_repairs(&self) {
        loop {
            self.retries.until(|retries| (!retries.is_empty()).then_some(())).await;
            let mut pause = RETRY_MIN;
            while self.retries.read(|retries| !retries.is_empty()) {
                self.background.sleep(pause).await;
                for id in self.retries.change(take) {
                    // Another failure adds the store again.
                    let _ = self.check(id, Pace::Background).await;
                }
                pause = (2 * pause).min(RETRY_MAX);
            }
        }
    }

    async fn check_suspects(&self) {
        loop {
            self.suspects.until(|suspects| (!suspects.is_empty()).then_some(())).await;
            self.background.sleep(SUSPECT_DELAY).await;
            let mut failed = false;
            for id in self.suspects.change(take) {
                failed |= self.repair(id).await.is_err();
            }
            if failed {
                self.background.sleep(SUSPECT_PAUSE).await;
            }
        }
    }
}

/// Lists the stores of a data directory, which are named after their groups.
fn stores_in(dir: &Path) -> Vec<GroupId> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names
        .filter_map(|name| name.parse().ok().filter(|id: &GroupId| id.to_string() == name))
        .collect()
}
