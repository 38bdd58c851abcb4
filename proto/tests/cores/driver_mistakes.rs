//! The notices that a node gives to a driver which hosts a group wrongly, and to no other.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use mosaik_proto::{
    Core as _, Outbox, UniqueId,
    discovery::{Draft, LocalEntry, PeerEntry, Presence},
    groups::{self, GroupConfig, Input, Loaded, Notice, SnapshotDigest, SnapshotHead, StoreFault},
    ids::GroupId,
    limits,
    node::{Action, Config, Event, NodeCore, Output},
    raft::{Snapshot, StorageId, Stored},
    streams::item,
    tickets::{Expiration, InvalidTicket, TicketValidator, Zone},
    time::Instant,
};
use mosaik_testkit::peers::{WALL, clock, edited, local, network};

const GROUP: GroupId = GroupId::from_bytes([1; 32]);

/// A node without peers.
struct Node {
    core: NodeCore,
    entry: LocalEntry,
    now: Instant,
    notices: Vec<Notice>,
    stored: Stored,
    /// The latest snapshot that was requested, and its header.
    requested: Option<(Snapshot, Bytes)>,
}

impl Node {
    fn without_record(seed: u8) -> Self {
        let (entry, now) = (local("a", network(), WALL), Instant::ZERO);
        let core = NodeCore::new(Config::default(), network(), entry.id(), [seed; 32], clock(now));
        Self { core, entry, now, notices: Vec::new(), stored: Stored::default(), requested: None }
    }

    fn new(edit: impl FnOnce(&mut Draft<'_>)) -> Self {
        let mut node = Self::without_record(1);
        node.edit(edit);
        node
    }

    fn listed() -> Self {
        Self::new(|draft| draft.add_group(GROUP))
    }

    fn edit(&mut self, edit: impl FnOnce(&mut Draft<'_>)) -> &mut Self {
        let entry = edited(&mut self.entry, edit);
        self.feed(Event::LocalEntry(entry))
    }

    fn feed(&mut self, event: Event) -> &mut Self {
        let (mut out, mut answers) = (Outbox::new(), Vec::new());
        self.core.handle(clock(self.now), event, &mut out);
        for output in out.drain() {
            let Output::Action(Action::Group { output, .. }) = output else { continue };
            match output {
                groups::Output::Notice(notice) => self.notices.push(notice),
                groups::Output::Persist { ticket, write } => {
                    self.stored.apply(*write).unwrap();
                    answers.push(Input::Persisted(ticket));
                }
                groups::Output::Barrier(barrier) => answers.push(Input::BarrierReached(barrier)),
                groups::Output::TakeSnapshot { snapshot, head } => {
                    self.requested = Some((*snapshot, head))
                }
                _ => {}
            }
        }
        for answer in answers {
            self.input(answer);
        }
        self
    }

    fn input(&mut self, input: Input) -> &mut Self {
        self.feed(Event::Group { group: GROUP, input })
    }

    fn join(&mut self, durable: bool) -> &mut Self {
        self.input(Input::Join(Box::new(GroupConfig { durable, ..GroupConfig::new(GROUP, GROUP) })))
    }

    fn load_empty(&mut self, storage_id: u8) -> &mut Self {
        self.load(storage_id, 1, Stored::default())
    }

    fn load(&mut self, storage_id: u8, boot: u64, stored: Stored) -> &mut Self {
        let loaded = Loaded {
            storage_id: StorageId([storage_id; 16]),
            boot,
            boots: Vec::new(),
            stored,
            snapshot: None,
        };
        self.input(Input::Loaded(Box::new(loaded)))
    }

    fn wait(&mut self, seconds: u64) -> &mut Self {
        let end = self.now + Duration::from_secs(seconds);
        while let Some(due) = self.core.deadline().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            self.feed(Event::Timeout);
        }
        self.now = end;
        self
    }
}

struct NoTicketPasses;

impl TicketValidator for NoTicketPasses {
    fn class(&self) -> UniqueId {
        UniqueId::from("class")
    }
    fn signature(&self) -> UniqueId {
        UniqueId::from("signature")
    }
    fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        Err(InvalidTicket)
    }
}

#[test]
fn grp_178_an_unlisted_group_gets_one_notice() {
    let other = || Node::new(|draft| draft.add_group("another".into()));
    for (mut node, durable) in [(other(), false), (other(), true), (Node::without_record(1), false)]
    {
        assert_eq!(node.join(durable).wait(1).notices, [Notice::Unlisted]);
        assert_eq!(node.wait(60).notices, [Notice::Unlisted]);
    }
}

#[test]
fn grp_178_each_join_is_checked() {
    let mut node = Node::listed();
    node.join(false).input(Input::Leave).edit(|draft| draft.remove_group(&GROUP));
    assert_eq!(node.wait(60).notices, []);
    assert_eq!(node.join(false).input(Input::Leave).wait(60).notices, []);
    assert_eq!(node.join(false).wait(1).notices, [Notice::Unlisted]);
}

#[test]
fn grp_178_every_form_of_listing_counts() {
    assert_eq!(Node::listed().join(false).wait(60).notices, []);

    let mut crowded = Node::new(|draft| {
        (0..limits::ENTRY_LIST).for_each(|n| draft.add_group(GROUP.derive(n.to_le_bytes())));
        draft.add_group(GROUP);
    });
    assert!(!crowded.entry.signed().groups().contains(&GROUP), "it has the short form");
    assert_eq!(crowded.join(false).wait(60).notices, []);

    let former = GroupId::from("legacy");
    let mut legacy = Node::new(|draft| draft.add_group(former));
    let config = GroupConfig { alias: Some(former), ..GroupConfig::new(GROUP, GROUP) };
    assert_eq!(legacy.input(Input::Join(config.into())).wait(60).notices, []);
}

/// The built-in driver enters a zone after the join, whether or not the node has a ticket.
#[test]
fn grp_178_a_zone_may_follow_the_join() {
    let zone = Zone::new("zone", NoTicketPasses);
    let (streams, functions) = (BTreeSet::new(), BTreeSet::new());
    let zones = Event::Zones(vec![Presence { zone, streams, groups: [GROUP].into(), functions }]);
    assert_eq!(Node::new(|_| ()).join(false).feed(zones).wait(60).notices, []);
}

#[test]
fn grp_178_a_stall_may_delay_the_record() {
    let mut node = Node::new(|_| ());
    node.join(false).now = Instant::from_millis(60_000);
    node.feed(Event::Timeout).edit(|draft| draft.add_group(GROUP));
    assert_eq!(node.wait(60).notices, []);
}

#[test]
fn grp_179_storage_for_a_member_in_memory_gets_a_notice() {
    assert_eq!(Node::listed().join(false).load_empty(1).notices, [Notice::NotDurable]);
    assert_eq!(Node::listed().join(true).load_empty(1).load_empty(1).notices, []);
}

#[test]
fn grp_179_a_wiped_log_needs_a_new_replica_id() {
    let fault = StoreFault::Damaged("a checksum differs".into());
    // The member bootstraps within ten seconds. Before that it has neither voted nor stored a log.
    for (seconds, storage_id, is_reused) in [(10, 1, true), (10, 2, false), (0, 1, false)] {
        let mut node = Node::listed();
        node.join(true).load_empty(1).wait(seconds).input(Input::StoreFailed(fault.clone()));
        let mut expected = vec![Notice::StoreLost(fault.clone())];
        expected.extend(is_reused.then_some(Notice::ReplicaIdReused));
        assert_eq!(node.load_empty(storage_id).notices, expected);
    }
}

#[test]
fn grp_179_a_restart_needs_a_new_seed() {
    let start = |seed, boot, stored| {
        let mut node = Node { stored: Stored::clone(&stored), ..Node::without_record(seed) };
        node.edit(|draft| draft.add_group(GROUP)).join(true).load(1, boot, stored).wait(10);
        node
    };
    let mut first = start(1, 1, Stored::default());
    let mut data = Vec::new();
    item::append(&mut data, b"command");
    first.input(Input::Execute { first: 0, count: 1, data: data.into() }).wait(1);
    assert_eq!(first.notices, []);
    assert_eq!(start(2, 2, first.stored.clone()).notices, []);
    assert_eq!(start(1, 2, first.stored).notices, [Notice::SeedReused]);
}

#[test]
fn grp_179_a_reused_seed_is_noticed_after_the_log_was_compacted() {
    let join = |seed| {
        let mut node = Node::without_record(seed);
        let mut config = GroupConfig::new(GROUP, GROUP);
        (config.durable, config.snapshots) = (true, true);
        (config.snapshot_after, config.log_tail) = (4_096, 0);
        node.edit(|draft| draft.add_group(GROUP)).input(Input::Join(Box::new(config)));
        node
    };
    let mut first = join(1);
    let mut data = Vec::new();
    item::append(&mut data, &[7; 5_000]);
    first.load_empty(1).wait(10);
    first.input(Input::Execute { first: 0, count: 1, data: data.into() }).wait(1);
    let (snapshot, head) = first.requested.expect("a snapshot");
    first.stored.compact(snapshot);
    assert!(first.stored.runs.is_empty());

    for (seed, notices) in [(2, &[][..]), (1, &[Notice::SeedReused])] {
        let mut digest = SnapshotDigest::new();
        digest.update(&head);
        let bytes = head.len() as u64;
        let snapshot = Some(SnapshotHead { head: head.clone(), bytes, digest: digest.finish() });
        let stored = first.stored.clone();
        let loaded =
            Loaded { storage_id: StorageId([1; 16]), boot: 2, boots: Vec::new(), stored, snapshot };
        assert_eq!(join(seed).input(Input::Loaded(Box::new(loaded))).notices, notices);
    }
}
