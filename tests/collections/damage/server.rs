//! A simulated server whose files a test damages, and the commands of its operator.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use mosaik::{collections::Map, driver::Network, proto::host::fs};
use mosaik_operator::internal::{self as operator, Target};
use mosaik_sim::{Cluster, HostId, Role};

use crate::common::{simulated_nodes::modelled, terminal::Terminal};

pub(super) const DATA: &str = "/data";
pub(super) const BACKUP: &str = "/backup/night.backup";
const TIMEOUT: Duration = Duration::from_secs(15);
/// The offset of a segment's first record.
pub(super) const RECORDS: usize = 3 * 4_096;

/// A way in which a file is damaged.
#[derive(Clone, Copy, Debug)]
pub(super) enum Harm {
    Flip(usize),
    /// Flips a bit in the last byte that is not zero.
    FlipLast,
    ZeroBlock(usize),
    Truncate(usize),
    Remove,
}

/// A cluster, and the server that a test is about.
pub(super) struct Server {
    pub(super) cluster: Cluster,
    pub(super) host: HostId,
    pub(super) network: Network,
}

impl Server {
    pub(super) fn new() -> Self {
        let mut cluster = modelled(1);
        let host = cluster.add_node(Role::Server, |builder| builder);
        let network = cluster.start(host);
        Self { cluster, host, network }
    }

    pub(super) fn restart(&mut self) {
        self.cluster.stop(self.host);
        self.network = self.cluster.start(self.host);
    }

    pub(super) fn orders(&self) -> Map<u32, String> {
        Map::new(&self.network, "orders")
    }

    /// Writes 20 orders into the snapshot, and 10 into the log after it.
    pub(super) fn fill(&mut self) -> Map<u32, String> {
        let orders = self.orders();
        for key in 0..30 {
            if key == 20 {
                self.cluster.wait(orders.compact()).expect("compacted");
            }
            self.cluster.wait(orders.insert(key, "x".repeat(3_000))).expect("committed");
        }
        self.pass(1);
        orders
    }

    /// Opens the orders, and counts them once they are online.
    pub(super) fn count_orders(&mut self) -> usize {
        let orders = self.orders();
        self.cluster.wait(orders.when().online());
        orders.len()
    }

    pub(super) fn pass(&mut self, seconds: u64) {
        self.cluster.run_for(Duration::from_secs(seconds)).expect("no violation");
    }

    /// Returns the files whose names have this ending, in order.
    pub(super) fn files(&mut self, ending: &str) -> Vec<PathBuf> {
        let mut files = self.cluster.world().volume(self.host).files();
        files.retain(|path| path.to_string_lossy().ends_with(ending));
        files
    }

    pub(super) fn read(&mut self, path: &Path) -> Vec<u8> {
        self.cluster.world().volume(self.host).read(path).expect("a file")
    }

    /// Damages the last file with this ending.
    pub(super) fn harm(&mut self, ending: &str, harm: Harm) {
        let path = self.files(ending).pop().expect("a file with this ending");
        let mut bytes = self.read(&path);
        match harm {
            Harm::Flip(at) => bytes[at] ^= 1,
            Harm::FlipLast => *bytes.iter_mut().rfind(|byte| **byte != 0).expect("data") ^= 1,
            Harm::ZeroBlock(at) => bytes[at..at + 4_096].fill(0),
            Harm::Truncate(length) => bytes.truncate(length),
            Harm::Remove => return self.run(async { fs::remove_file(path) }).expect("removed"),
        }
        self.cluster.world().volume(self.host).write(path, bytes).expect("written");
    }

    /// Runs a process on the server.
    pub(super) fn run<T: Send + 'static>(
        &mut self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> T {
        self.cluster.world().run_on(self.host, task).expect("the process ends")
    }

    /// Runs `mosaik backup`. Returns what it has printed, which is the error if it has failed.
    pub(super) fn backup_command(&mut self) -> Result<String, String> {
        let terminal = Terminal::new(self.cluster.world().host(self.host));
        self.run(async move {
            let saved = operator::backup(&terminal, DATA.as_ref(), BACKUP.as_ref(), false, TIMEOUT);
            let result = saved.await.map(drop);
            outcome(&terminal, result)
        })
    }

    /// Runs `mosaik recover`, and returns the same as [`backup_command`](Self::backup_command).
    pub(super) fn recover_command(&mut self) -> Result<String, String> {
        let terminal = Terminal::new(self.cluster.world().host(self.host));
        self.run(async move {
            let target = Target { dir: DATA.into(), group: None, timeout: TIMEOUT };
            let result = operator::recover(&terminal, &target).await;
            outcome(&terminal, result)
        })
    }
}

/// Returns what a command has printed, which is the error if it has failed.
fn outcome(terminal: &Terminal, result: Result<(), operator::Failure>) -> Result<String, String> {
    result.map(|()| terminal.text()).map_err(|failure| format!("{}{failure}", terminal.text()))
}
