//! One process: a node, and the storage and state machine of its group.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};
use mosaik_proto::{
    Digest,
    crypto::SecretKey,
    discovery::{self, EndpointAddr, LocalEntry},
    groups::{GroupConfig, GroupKey, Input, InstallFault, Outcome, Output, StoreFault},
    limits::SNAPSHOT_CHUNK,
    node::{Config, Event, NodeCore},
    raft::{Founders, LogIndex, Snapshot},
    rng::Rng,
    streams::item,
    time::Now,
};

use super::disk::{Disk, SnapshotFile};

/// What a process is started with.
pub(super) struct Settings {
    /// The node's key, which has to stay the same for as long as its disk is used.
    pub(super) key: SecretKey,
    pub(super) address: std::net::SocketAddr,
    pub(super) seeds: Vec<EndpointAddr>,
    /// It must differ at each start. Outside a test, seed it from the operating system.
    pub(super) rng: Rng,
}

pub(super) struct Member {
    pub(super) node: NodeCore,
    pub(super) entry: LocalEntry,
    /// The events that the node has not handled yet.
    pub(super) events: VecDeque<Event>,
    pub(super) disk: Disk,
    config: GroupConfig,
    rng: Rng,
    /// The state machine. Each command is a number to add.
    pub(super) counter: u64,
    /// The chunks of the snapshot that is being fetched.
    download: Vec<u8>,
    /// The commands and bytes that were submitted since the join, and the limits of both.
    submitted: Totals,
    window: Totals,
    reads: u64,
    pub(super) is_online: bool,
    pub(super) acknowledged: u64,
    pub(super) last_read: Option<u64>,
    pub(super) installed_snapshots: u64,
}

#[derive(Default)]
struct Totals {
    commands: u64,
    bytes: u64,
}

impl Member {
    pub(super) fn start(settings: Settings, disk: Disk, now: Now) -> Self {
        let Settings { key, address, seeds, mut rng } = settings;
        let group_key = GroupKey::from_secret("a secret of the members");
        let config = GroupConfig {
            durable: true,
            snapshots: true,
            restartable: true,
            // A majority of the three, so that members which have not met cannot both bootstrap.
            founders: Founders::Count(2),
            // The defaults are megabytes. These make a few commands cause a snapshot.
            snapshot_after: 4096,
            log_tail: 0,
            ..GroupConfig::new(group_key.group_of(&"counter".into()), *group_key.secret())
        };

        // Step 1: list the group in the node's record. That is how the members find each other.
        let network = "durable-group".into();
        let mut entry = LocalEntry::new(network, key, now.wall);
        let listed = entry.edit(now.wall, |draft| {
            draft.addrs().insert(address);
            draft.add_group(config.id);
        });
        listed.expect("the record has room");
        let discovery = discovery::Config { bootstrap: seeds, ..Default::default() };
        let mut member = Self {
            node: NodeCore::new(Config { discovery }, network, entry.id(), rng.bytes(), now),
            events: VecDeque::from([Event::LocalEntry(entry.signed().clone())]),
            entry,
            disk,
            config: config.clone(),
            rng,
            counter: 0,
            download: Vec::new(),
            submitted: Totals::default(),
            window: Totals::default(),
            reads: 0,
            is_online: false,
            acknowledged: 0,
            last_read: None,
            installed_snapshots: 0,
        };

        // Step 2: join.
        member.feed(Input::Join(Box::new(config)));
        member.load();
        member
    }

    fn load(&mut self) {
        // Step 3: open the storage.
        let loaded = self.disk.open();
        // Step 4: restore the state machine. No output asks for this, and the group applies only
        // the entries after the snapshot.
        self.counter = self.disk.base().map_or(0, |file| file.state().get_u64());
        // Step 5: hand the log to the group.
        self.feed(Input::Loaded(Box::new(loaded)));
    }

    /// Executes one output of the group. This storage and state machine finish at once; slower
    /// ones would work through a queue each, in the same order.
    pub(super) fn execute(&mut self, output: Output) {
        match output {
            // Storage.
            Output::Persist { ticket, write } => {
                self.disk.write(*write);
                self.feed(Input::Persisted(ticket));
            }
            Output::RememberBoot { replica, boot } => self.disk.remember_boot(replica, boot),
            Output::Compact(last) => self.disk.compact(last),
            Output::Wipe => {
                // With real files, move corrupt ones aside, so that an operator can salvage them.
                self.disk = Disk::new(&mut self.rng);
                self.load();
            }

            // The state machine.
            Output::Apply(batch) => {
                for command in item::Items::new(batch.data.clone()) {
                    self.counter += command.expect("the group has checked the batch").get_u64();
                }
                self.feed(Input::Applied(batch.through()));
            }
            Output::Reset => self.counter = 0,
            // The answer is fed after this step, so it follows the step's `Apply` too.
            Output::Barrier(barrier) => self.feed(Input::BarrierReached(barrier)),

            // Snapshots.
            Output::TakeSnapshot { snapshot, head } => self.take_snapshot(snapshot, &head),
            Output::ReadChunk { read, last, chunk } => {
                self.feed(Input::Chunk { read, data: self.read_chunk(last, chunk) });
            }
            Output::FetchBegin { .. } | Output::FetchCancel => self.download.clear(),
            Output::FetchChunk(chunk) => {
                self.download.extend_from_slice(&chunk);
                self.feed(Input::ChunkKept);
            }
            Output::Install { snapshot, digest, .. } => self.install(*snapshot, digest),

            // The application. It would retry a rejected command, and check on an unknown one.
            Output::Window { commands, bytes } => self.window = Totals { commands, bytes },
            Output::Outcome { count, outcome, .. } => match outcome {
                Outcome::Committed { .. } => self.acknowledged += u64::from(count),
                Outcome::Rejected(_) | Outcome::Unknown => println!("a write failed: {outcome:?}"),
            },
            Output::ReadReady(_) => self.last_read = Some(self.counter),
            Output::ReadFailed(_) => self.read(),
            Output::Status(status) => self.is_online = status.online,
            Output::Notice(notice) => println!("notice: {notice}"),
            Output::Taken { .. } | Output::LogPosition(_) => {}
            // This member enables no digests, makes no operator's requests, and never leaves.
            Output::TakeDigest(_) | Output::Reply { .. } | Output::Closed => {}
            // It uses none of these features.
            Output::Storage(_)
            | Output::Machine(_)
            | Output::Limits(_)
            | Output::Deletion(_)
            | Output::Admin(_) => {}
        }
    }

    fn take_snapshot(&mut self, snapshot: Box<Snapshot>, head: &[u8]) {
        let bytes = [head, &self.counter.to_be_bytes()].concat().into();
        let file = SnapshotFile { covers: (*snapshot).clone(), bytes };
        let (bytes, digest) = (file.bytes.len() as u64, file.digest());
        self.disk.stage(file);
        self.feed(Input::SnapshotTaken { snapshot, bytes, digest });
    }

    fn read_chunk(&self, last: LogIndex, chunk: u64) -> Option<Bytes> {
        let bytes = &self.disk.snapshot(last)?.bytes;
        bytes.chunks(SNAPSHOT_CHUNK).nth(chunk as usize).map(|chunk| bytes.slice_ref(chunk))
    }

    fn install(&mut self, covers: Snapshot, digest: Digest) {
        let last = covers.last.index;
        let file = SnapshotFile { covers, bytes: std::mem::take(&mut self.download).into() };
        if file.digest() != digest {
            return self.feed(Input::InstallFailed { last, why: InstallFault::Digest });
        }
        self.counter = file.state().get_u64();
        self.disk.stage(file);
        self.installed_snapshots += 1;
        self.feed(Input::Installed(last));
    }

    /// Returns true if the member is online, and its window has room for a command.
    pub(super) fn can_write(&self) -> bool {
        self.is_online
            && self.submitted.commands < self.window.commands
            && self.submitted.bytes < self.window.bytes
    }

    pub(super) fn add(&mut self, number: u64) {
        let (first, mut data) = (self.submitted.commands, Vec::new());
        item::append(&mut data, &number.to_be_bytes());
        self.submitted.commands += 1;
        self.submitted.bytes += data.len() as u64;
        self.feed(Input::Execute { first, count: 1, data: data.into() });
    }

    /// Starts a linearizable read, whose result is `last_read`.
    pub(super) fn read(&mut self) {
        self.reads += 1;
        self.last_read = None;
        self.feed(Input::Read(self.reads));
    }

    /// Does what a driver does when stored data fails its checksum.
    pub(super) fn report_corruption(&mut self) {
        self.feed(Input::StoreFailed(StoreFault::Damaged("a checksum differs".into())));
    }

    /// Queues an input, because a step must end before the next one begins.
    fn feed(&mut self, input: Input) {
        self.events.push_back(Event::Group { group: self.config.id, input });
    }
}
