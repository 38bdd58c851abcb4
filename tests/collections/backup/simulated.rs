//! Backups and restores on simulated hosts.

use mosaik::backup::{self, Error, RestoreOptions, Restored};
use mosaik_sim::{Cluster, HostId, Role};

const FILE: &str = "/backup/saved";

pub(super) trait Backups {
    /// Adds a server that is not running.
    fn add_server(&mut self) -> HostId;

    /// Returns a backup of a running host.
    fn back_up(&mut self, host: HostId) -> Vec<u8>;

    fn restore(
        &mut self,
        host: HostId,
        file: &[u8],
        options: RestoreOptions,
    ) -> Result<Restored, Error>;
}

impl Backups for Cluster {
    fn add_server(&mut self) -> HostId {
        self.add_node(Role::Server, |builder| builder)
    }

    fn back_up(&mut self, host: HostId) -> Vec<u8> {
        let node = self.network(host).expect("it runs");
        let save = async move { node.backup(FILE).await };
        self.world().run_on(host, save).expect("no violation").expect("saved");
        self.world().volume(host).read(FILE).expect("a backup")
    }

    fn restore(
        &mut self,
        host: HostId,
        file: &[u8],
        options: RestoreOptions,
    ) -> Result<Restored, Error> {
        self.world().volume(host).write(FILE, file).expect("copied");
        let restore = async move { backup::restore(FILE, "/data", &options, |_| {}) };
        self.world().run_on(host, restore).expect("no violation")
    }
}
