//! Simulates the storage of snapshots, and of damaged stores that were set aside.

use mosaik_proto::groups::{Index, Input, SetAside, StorageInput, StoreFault};
use mosaik_testkit::net::random_delay;

use crate::{cluster::Cluster, state_machine::StoredSnapshot};

impl Cluster {
    /// Erases the disk of a stopped host.
    pub(crate) fn wipe(&mut self, at: usize) {
        assert!(!self.hosts[at].is_up());
        self.hosts[at].disk.put_back(None);
    }

    /// The host finds that its store is damaged, and sets the files aside.
    pub(crate) fn damage(&mut self, at: usize) {
        let reached = self.hosts[at].log.index();
        self.hosts[at].disk.aside = Some(reached);
        self.input(
            at,
            Input::StoreFailed(StoreFault::Damaged("a block is not what it was".into())),
        );
    }

    fn tell_set_aside(&mut self, at: usize, reached: Index) {
        let store = SetAside::new("log.damaged".into(), Some(reached));
        self.input(at, StorageInput::SetAside(store));
    }

    /// Handles a completed snapshot. A durable host reports it only after writing it to disk.
    pub(crate) fn on_whole(&mut self, at: usize, taken: StoredSnapshot, install: bool) {
        if self.hosts[at].config.durable {
            let after = random_delay(&mut self.rng, self.disk_delay);
            return self.hosts[at].disk.stage(self.now + after, taken, install);
        }
        let last = taken.snapshot.last.index;
        let input = if install { Input::Installed(last) } else { taken.said() };
        self.keep(at, &input, taken);
        self.input(at, input);
    }

    /// Passes a notification from a host's disk to its core.
    pub(crate) fn on_disk(&mut self, at: usize, input: Input) {
        let disk = &self.hosts[at].disk;
        let of = match input {
            Input::Loaded(_) => disk.snapshot(),
            _ => disk.staged(),
        };
        if let Some(taken) = of.cloned() {
            self.keep(at, &input, taken);
        }
        if let (Input::Loaded(_), Some(reached)) = (&input, self.hosts[at].disk.aside) {
            self.tell_set_aside(at, reached);
        }
        self.input(at, input);
    }

    fn keep(&mut self, at: usize, said: &Input, taken: StoredSnapshot) {
        let machine = &mut self.hosts[at].machine;
        match said {
            Input::Loaded(_) | Input::Installed(_) => machine.restore(&taken),
            Input::SnapshotTaken { .. } => {}
            _ => return,
        }
        machine.taken = Some(taken);
    }
}
