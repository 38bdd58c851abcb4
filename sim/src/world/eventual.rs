//! Hosts with a replica of one eventual collection, and their disks.

use std::time::Duration;

use bytes::Bytes;
use mosaik_proto::{
    eventual::{
        Collection, Config, DeltaError, Dot, Input, Loader, Report, State, Vector, Write,
        WriteError,
    },
    internal::sorted::SortedMap,
    node::Event,
    rng::Rng,
};

use super::{
    Fault, Task, World,
    eventual_signals::{ID, Lives},
};
use crate::{
    checkers::eventual::History,
    clock::millis,
    failure::Failure,
    net::{HostId, Process},
};

/// The replicas of a world.
#[derive(Debug, Default)]
pub(super) struct Replicas {
    hosts: SortedMap<HostId, Replica>,
    history: History,
    pub(super) lives: Lives,
    /// The write of the current step, and what its replica had seen.
    writing: Option<(Vector, Write)>,
}

/// The part of a replica that outlives its process.
#[derive(Debug)]
struct Replica {
    config: Config,
    rng: Rng,
    disk: Image,
    /// The records and snapshots that are not synced, with their tickets.
    pending: Vec<(u64, Stored)>,
    /// The writes that wait for a ticket to be synced.
    unconfirmed: Vec<(u64, Dot)>,
    /// The image that replaces the disk at the next start.
    replacement: Option<Image>,
}

/// The synced contents of a replica's disk.
#[derive(Clone, Debug, Default)]
pub struct Image {
    chunks: Vec<Bytes>,
    /// The local writes that were reported as durable.
    confirmed: Vector,
}

#[derive(Clone, Debug)]
enum Stored {
    Record(Bytes),
    Snapshot(Vec<Bytes>),
}

impl World {
    /// Gives a host that has not started a replica of the world's eventual collection.
    pub fn add_replica(&mut self, host: HostId, config: Config) {
        self.hosts[host.0].group_host.has_directory |= config.durable;
        let (rng, disk) = (self.rng.fork(&format!("replica {host}")), Image::default());
        let (pending, unconfirmed) = (Vec::new(), Vec::new());
        let replica = Replica { config, rng, disk, pending, unconfirmed, replacement: None };
        self.replicas.hosts.insert(host, replica);
    }

    /// Returns the replica of a host, if it is open.
    #[must_use]
    pub fn replica(&self, host: HostId) -> Option<&Collection> {
        self.hosts[host.0].running.as_ref()?.node.eventual(&ID)
    }

    /// Returns the history of all writes to the eventual collection.
    #[must_use]
    pub const fn history(&self) -> &History {
        &self.replicas.history
    }

    /// Writes to the replica of a host, unless it is closed or its process is paused.
    pub fn write_replica(&mut self, host: HostId, write: Write) {
        let awake =
            self.hosts[host.0].running.as_ref().is_some_and(|it| it.frozen_until <= self.now);
        let Some(replica) = self.replica(host).filter(|_| awake) else { return };
        self.replicas.writing = Some((replica.content().seen().clone(), write.clone()));
        self.feed(self.hosts[host.0].process(), event(Input::Write(vec![write])));
    }

    /// Makes the replica of a host track what this many members have synced to disk.
    pub fn track_persisted(&mut self, host: HostId, members: usize) {
        self.feed(self.hosts[host.0].process(), event(Input::TrackPersisted(members)));
    }

    /// Shuts a host down, and gives its replica this long to hand over.
    pub fn shut_down_replica(&mut self, host: HostId, time: Duration) {
        let process = self.hosts[host.0].process();
        self.note_replica_closing(process);
        self.feed(process, event(Input::CloseWithin(time)));
        self.inject(Fault::Shutdown(host));
    }

    /// Copies the synced contents of a replica's disk.
    #[must_use]
    pub fn image(&self, host: HostId) -> Image {
        self.replicas.hosts.get(&host).map(|it| it.disk.clone()).unwrap_or_default()
    }

    /// Returns the writes that a replica has given to its disk, whether they are synced or not.
    pub(super) fn stored_writes(&self, host: HostId) -> Vector {
        let mut image = self.image(host);
        for (_, stored) in &self.replicas.hosts[&host].pending {
            image.store(stored.clone());
        }
        image.load().map(|state| state.content().seen().clone()).unwrap_or_default()
    }

    /// Replaces the disk of a replica at its next start. The image may be from any host.
    pub fn restore(&mut self, host: HostId, image: Image) {
        self.replicas.hosts.entry(host).and_modify(|it| it.replacement = Some(image));
    }

    /// Loads and opens the replica of a process that has started.
    pub(super) fn open_replica(&mut self, process: Process) {
        let Some(replica) = self.replicas.hosts.get_mut(&process.host) else { return };
        // The previous process may have written some of what it had not synced.
        let written = replica.rng.below(replica.pending.len() as u64 + 1) as usize;
        replica.pending.drain(..).take(written).for_each(|(_, it)| replica.disk.store(it));
        replica.unconfirmed.clear();
        self.note_disk(process.host);
        let Some(replica) = self.replicas.hosts.get_mut(&process.host) else { return };
        replica.replacement.take().into_iter().for_each(|image| replica.disk = image);
        let state = match replica.disk.load() {
            Ok(state) if state.content().seen().covers(&replica.disk.confirmed) => state,
            Ok(_) => return self.fail(Failure::safety("a write that was durable is not on disk")),
            Err(error) => {
                return self.fail(Failure::safety(format!("the disk is damaged: {error}")));
            }
        };
        let slowest = if replica.rng.chance(200_000) { 8_000 } else { 200 };
        let (config, delay) =
            (Box::new(replica.config.clone()), millis(&mut replica.rng, 0, slowest));
        let stored =
            if config.durable { state.content().seen().clone() } else { Vector::default() };
        self.note_replica_opened(process, config.durable, stored);
        self.checkers.replicas.insert(process);
        self.feed(process, event(Input::Open(config)));
        self.edit(process.host, |draft| draft.add_group(ID));
        let loaded = event(Input::Loaded { state, log_bytes: 0 });
        self.queue.push(self.now + delay, Task::Feed(process, loaded));
    }

    pub(super) fn on_replica_report(&mut self, process: Process, report: Report) {
        let Some(replica) = self.replicas.hosts.get_mut(&process.host) else { return };
        let (ticket, stored) = match report {
            Report::Persist { ticket, record } => (ticket, Stored::Record(record)),
            Report::Snapshot { ticket, state } => {
                (ticket, Stored::Snapshot(state.snapshot().collect()))
            }
            Report::Written { mut results, ticket } => {
                let checked = match results.pop().zip(self.replicas.writing.take()) {
                    Some((Ok(written), (past, write))) => {
                        replica
                            .unconfirmed
                            .extend(replica.config.durable.then_some((ticket, written.dot)));
                        self.replicas.history.record(past, write, written.dot)
                    }
                    Some((Err(WriteError::NotLoaded | WriteError::Closed), _)) => Ok(()),
                    other => Err(format!("{process:?}: a write failed: {other:?}")),
                };
                return self.check(checked);
            }
            Report::Updated => {
                let checked = self.check_replica_status(process);
                return self.check(checked.map_err(|what| format!("{}: {what}", process.host)));
            }
            Report::NotHandedOver { writes } => return self.note_not_handed_over(process, writes),
            Report::Closed => {
                self.note_replica_closed(process);
                let checked = self.check_replica_closed(process);
                self.check(checked.map_err(|what| format!("{}: {what}", process.host)));
                return self.checkers.replica_closed(process);
            }
            _ => return,
        };
        replica.pending.push((ticket, stored));
        let delay = Duration::from_millis(1 << replica.rng.below(10));
        self.queue.push(self.now + delay, Task::Sync(process, ticket));
    }

    /// Syncs the disk of a replica up to a ticket.
    pub(super) fn on_sync(&mut self, process: Process, ticket: u64) {
        let alive = self.running(process).is_some();
        let Some(replica) = self.replicas.hosts.get_mut(&process.host).filter(|_| alive) else {
            return;
        };
        let Replica { disk, pending, unconfirmed, .. } = replica;
        pending.extract_if(.., |it| it.0 <= ticket).for_each(|(_, stored)| disk.store(stored));
        unconfirmed
            .extract_if(.., |it| it.0 <= ticket)
            .for_each(|(_, dot)| disk.confirmed.raise(dot));
        self.feed(process, event(Input::Persisted(ticket)));
    }
}

impl Image {
    pub(super) fn load(&self) -> Result<State, DeltaError> {
        let mut loader = Loader::default();
        self.chunks.iter().try_for_each(|chunk| loader.feed(chunk))?;
        loader.finish()
    }

    fn store(&mut self, stored: Stored) {
        match stored {
            Stored::Record(record) => self.chunks.push(record),
            Stored::Snapshot(parts) => self.chunks = parts,
        }
    }
}

const fn event(input: Input) -> Event {
    Event::Eventual { collection: ID, input }
}
