//! Tests of the group registry: channel routing, joining and leaving.

use alloc::vec::Vec;
use core::time::Duration;

use super::*;
use crate::{
    Digest,
    crypto::SecretKey,
    discovery::{Catalog, LocalEntry},
    ids::{LinkId, Side},
    links::{DownReason, Path, Paths},
    raft::{Lineage, StorageId},
    time::{Now, UnixMillis},
    wire::{self, header},
};

/// A node and one peer, which is played by the test.
struct Harness {
    groups: GroupsCore,
    catalog: Catalog,
    paths: Paths,
    now: Now,
    peer: LocalEntry,
    out: Outbox<CoreOutput>,
}

fn config(name: &str) -> GroupConfig {
    GroupConfig::new(GroupId::from(name), Digest::from("secret"))
}

impl Harness {
    /// Creates a node that knows one peer. If `smaller` is true, the node has the smaller id.
    fn new(smaller: bool) -> Self {
        let network = Digest::from("net");
        let entry = |key: u8| {
            LocalEntry::new(network, SecretKey::from_bytes(&[key; 32]), UnixMillis(1_000))
        };
        let (mut me, mut peer) = (entry(1), entry(2));
        if (me.id() < peer.id()) != smaller {
            (me, peer) = (peer, me);
        }
        peer.edit(UnixMillis(1_000), |draft| {
            draft.groups().extend(["a", "b"].map(GroupId::from));
        })
        .expect("small");
        let mut harness = Self {
            groups: GroupsCore::new(me.id(), Rng::new([1; 32])),
            catalog: Catalog::new(network, me.id()),
            paths: Paths::default(),
            now: Now { mono: Instant::from_millis(1), wall: UnixMillis(1_000) },
            peer,
            out: Outbox::new(),
        };
        harness.catalog.set(harness.peer.signed().clone());
        harness
    }

    fn link(&mut self, link: u64) -> Vec<CoreOutput> {
        let peer = self.peer.id();
        let path = Path { link: LinkId(link), rtt: Duration::ZERO, side: Side::Dialer };
        self.paths.set(peer, Some(path));
        self.step(CoreInput::Connected { peer, link: LinkId(link), binding: [link as u8; 32] })
    }

    fn step(&mut self, event: CoreInput) -> Vec<CoreOutput> {
        let env = Env { now: self.now, catalog: &self.catalog, paths: &self.paths };
        self.groups.handle(env, event, &mut self.out);
        self.out.drain().collect()
    }

    fn join(&mut self, name: &str) -> Vec<CoreOutput> {
        let input = Input::Join(Box::new(config(name)));
        self.step(CoreInput::Input { group: config(name).id, input })
    }

    fn leave(&mut self, name: &str) -> Vec<CoreOutput> {
        self.step(CoreInput::Input { group: config(name).id, input: Input::Leave })
    }

    fn advance(&mut self, millis: u64) -> Vec<CoreOutput> {
        self.now.mono = self.now.mono + Duration::from_millis(millis);
        self.step(CoreInput::Timeout)
    }

    /// Delivers `bytes` on a new channel from the peer. Returns the close code if the channel is
    /// closed.
    fn deliver_raw(&mut self, channel: u64, bytes: &[u8]) -> Option<CloseCode> {
        let channel = ChannelId::driver(channel);
        self.step(CoreInput::Accepted { peer: self.peer.id(), channel });
        let chunk = Bytes::copy_from_slice(bytes);
        closed(&self.step(CoreInput::Data { channel, chunk }), channel)
    }
}

fn closed(actions: &[CoreOutput], of: ChannelId) -> Option<CloseCode> {
    actions.iter().find_map(|action| match action {
        CoreOutput::Close { channel, code } if *channel == of => Some(*code),
        _ => None,
    })
}

fn opened(actions: &[CoreOutput]) -> Vec<ChannelId> {
    let channel = |action: &CoreOutput| match action {
        CoreOutput::Open { channel, .. } => Some(*channel),
        _ => None,
    };
    actions.iter().filter_map(channel).collect()
}

fn is_closed(actions: &[CoreOutput], name: &str) -> bool {
    actions.iter().any(|action| {
        matches!(action, CoreOutput::Output { group, output: Output::Closed } if *group == config(name).id)
    })
}

/// Returns an `OPEN` frame with an invalid proof.
fn open(name: &str, class: u8) -> Vec<u8> {
    let mut payload = wire::encode(&(config(name).id, class, 1u64)).to_vec();
    if class == 0 {
        payload.extend([7; 32 + 60]);
    }
    [&header(frames::OPEN, payload.len() as u32)[..], &payload].concat()
}

#[test]
fn grp_02_a_group_that_is_not_here_looks_like_a_wrong_proof() {
    let mut harness = Harness::new(false);
    harness.link(1);
    harness.join("a");
    for class in [0, 1, 2] {
        for (at, name) in [(0, "a"), (100, "b"), (200, "never heard of")] {
            let code = harness.deliver_raw(u64::from(class) + at, &open(name, class));
            assert_eq!(code, Some(CloseCode::GROUP_NOT_FOUND), "{name} {class}");
        }
    }
    assert!(harness.groups.shared.channels.is_empty());
}

/// GRP-08: the first frame on a channel must be a short `OPEN`.
#[test]
fn grp_08_a_channel_must_start_with_open() {
    let mut harness = Harness::new(false);
    harness.link(1);
    harness.join("a");
    let long = [frames::OPEN, 0xff, 0xff, 0xff, 0xff];
    let other = [frames::ANNOUNCE, 0, 0, 0, 0];
    let short = [frames::OPEN, 0, 0, 0, 1, 9];
    for (channel, bytes) in (1..).zip([&long[..], &other, &short]) {
        assert_eq!(harness.deliver_raw(channel, bytes), Some(CloseCode::PROTOCOL_VIOLATION));
    }
}

/// GRP-03: a channel times out unless its first frame arrives in full.
#[test]
fn grp_03_a_channel_without_a_first_frame_times_out() {
    let mut harness = Harness::new(false);
    harness.link(1);
    assert_eq!(harness.deliver_raw(1, &open("a", 0)[..9]), None, "not all of it is here");
    let channel = ChannelId::driver(1);
    assert_eq!(closed(&harness.advance(1_999), channel), None);
    assert_eq!(closed(&harness.advance(1), channel), Some(CloseCode::GROUP_TIMEOUT));
    assert_eq!(harness.groups.deadline(), None);
    // A channel may also be closed by the peer, or with its connection.
    harness.deliver_raw(2, &[]);
    harness
        .step(CoreInput::ChannelDown { channel: ChannelId::driver(2), reason: DownReason::Lost });
    harness.deliver_raw(3, &[]);
    harness.step(CoreInput::Disconnected { peer: harness.peer.id() });
    assert_eq!(harness.groups.deadline(), None);
    assert!(harness.groups.shared.channels.is_empty());
}

/// Two groups on the same two nodes share one connection, with one channel each.
#[test]
fn grp_03_groups_share_a_link() {
    let mut harness = Harness::new(true);
    let joined = [harness.join("a"), harness.join("b")].concat();
    let wants = |actions: &[CoreOutput]| {
        let want = |action: &&CoreOutput| matches!(action, CoreOutput::Want(_));
        actions.iter().filter(want).count()
    };
    assert_eq!(wants(&joined), 1);
    let channels = opened(&harness.link(1));
    assert_eq!(channels.len(), 2);
    let unwants = |actions: &[CoreOutput]| {
        actions.iter().filter(|action| matches!(action, CoreOutput::Unwant(_))).count()
    };
    let left = harness.leave("a");
    assert!(is_closed(&left, "a"), "alone: at once");
    assert_eq!(unwants(&left), 0);
    let codes: Vec<_> = channels.iter().filter_map(|channel| closed(&left, *channel)).collect();
    assert_eq!(codes, [CloseCode::GRACEFUL_SHUTDOWN]);
    assert_eq!(unwants(&harness.leave("b")), 1);
    assert_eq!(harness.groups.deadline(), None, "nothing is left");
}

/// A new connection replaces one whose close was never reported.
#[test]
fn grp_02_a_proof_does_not_outlive_its_link() {
    let mut harness = Harness::new(true);
    harness.join("a");
    let before = opened(&harness.link(1));
    let after = harness.link(2);
    assert_eq!(opened(&after).len(), 1);
    assert!(closed(&after, before[0]).is_some());
    assert_eq!(harness.groups.shared.channels.owned().len(), 1);
}

#[test]
fn shutdown_closes_all_groups() {
    let mut harness = Harness::new(true);
    harness.join("a");
    harness.join("b");
    let actions = harness.step(CoreInput::Shutdown);
    assert!(is_closed(&actions, "a") && is_closed(&actions, "b"));
    let left = |action: &&CoreOutput| matches!(action, CoreOutput::Left);
    assert_eq!(actions.iter().filter(left).count(), 1);
    assert!(matches!(actions.last(), Some(CoreOutput::Left)), "behind everything else");
}

/// NODE-02: no group is joined during shutdown, because the leave message would have to wait for
/// it.
#[test]
fn node_02_no_group_is_joined_after_shutdown() {
    for joined in [false, true] {
        let mut harness = Harness::new(true);
        if joined {
            harness.join("a");
        }
        let actions = harness.step(CoreInput::Shutdown);
        assert!(matches!(actions.last(), Some(CoreOutput::Left)), "there are none any more");
        let late = harness.join("a");
        assert!(is_closed(&late, "a") && late.len() == 1, "it ends at once: {late:?}");
        assert!(harness.groups.groups.is_empty());
    }
}

/// A driver may rejoin a group before the previous leave has completed.
#[test]
fn a_group_can_be_joined_again() {
    let mut harness = Harness::new(true);
    // No other member is known, so this one may bootstrap.
    harness.catalog = Catalog::new(*harness.catalog.network_id(), harness.catalog.local_id());
    let durable = || Box::new(GroupConfig { durable: true, ..config("a") });
    let group = config("a").id;
    harness.step(CoreInput::Input { group, input: Input::Join(durable()) });
    let (storage_id, stored) = (StorageId([1; 16]), raft::Stored::default());
    let loaded = Loaded { storage_id, boot: 1, boots: Vec::new(), stored, snapshot: None };
    harness.step(CoreInput::Input { group, input: Input::Loaded(Box::new(loaded)) });
    // The member bootstraps and has a command that is not yet durable, so leaving is not immediate.
    harness.advance(10_000);
    let mut data = Vec::new();
    crate::streams::item::append(&mut data, b"command");
    let input = Input::Execute { first: 0, count: 1, data: data.into() };
    harness.step(CoreInput::Input { group, input });
    assert!(!is_closed(&harness.leave("a"), "a"));
    harness.step(CoreInput::Input { group, input: Input::Join(durable()) });
    assert!(harness.groups.groups[&group].member.cluster.replica_id().is_some(), "still the first");
    assert!(is_closed(&harness.advance(1_000), "a"));
    assert!(
        harness.groups.groups[&group].member.cluster.replica_id().is_none(),
        "it waits for its store again"
    );
    // A second leave applies to the rejoined group.
    assert!(is_closed(&harness.leave("a"), "a"));
    assert!(harness.groups.groups.is_empty() && harness.groups.rejoin.is_empty());
}

/// The announcement of a leader with one command.
fn leader() -> frames::Announcement {
    frames::Announcement {
        lineage: Some(Lineage([7; 16])),
        storage_id: StorageId([9; 16]),
        life: frames::BootId { boot: 0, start: 1 },
        can_vote: true,
        holds: true,
        leads: true,
        follows: None,
        established: true,
        commands: 1,
        end: raft::Position::default(),
        parent: None,
        left: false,
        details: frames::Details::default(),
    }
}

/// Prefixes an announcement with the peer's proof for the first link.
fn seal(harness: &Harness, name: &str, announcement: &frames::Announcement) -> Vec<u8> {
    let config = config(name);
    let said = wire::encode(announcement);
    let prover = bonds::key::Prover::new(config.id, &config.secret);
    let proof = prover.proof(&[1; 32], &harness.peer.id(), bonds::key::End::Opener, &said);
    [&proof.as_bytes()[..], &said].concat()
}

/// Completes the handshake with the peer. Returns the channel.
fn bonded(harness: &mut Harness, name: &str, announcement: &frames::Announcement) -> ChannelId {
    let channel = ChannelId::driver(1);
    let open = frames::Open { group: config(name).id, class: frames::Class::Bond, serial: 1 };
    let sealed = seal(harness, name, announcement);
    harness.step(CoreInput::Accepted { peer: harness.peer.id(), channel });
    let mut bytes = Vec::new();
    let mut sink = |head: wire::Head, body: Bytes| bytes.extend([head.as_slice(), &body].concat());
    frames::put_open(&open, &sealed, &mut Vec::new(), &mut sink);
    frames::put(frames::READY, &[], Bytes::new(), &mut sink);
    harness.step(CoreInput::Data { channel, chunk: bytes.into() });
    channel
}

#[test]
fn grp_18_a_stopped_voter_of_another_cluster_keeps_its_storage() {
    let is_told_to_reset = |is_stopped: bool| {
        let mut harness = Harness::new(false);
        harness.join("c");
        harness.advance(10_000);
        let group = config("c").id;
        let input = Input::Execute { first: 0, count: 1, data: Bytes::from_static(&[0, 1, 9]) };
        harness.step(CoreInput::Input { group, input });
        harness.link(1);
        // A stopped voter announces no commands, although it has some.
        let announcement = |boot| frames::Announcement {
            life: frames::BootId { boot, start: boot },
            leads: false,
            established: is_stopped,
            commands: 0,
            details: frames::Details { is_stopped, ..frames::Details::default() },
            ..leader()
        };
        let channel = bonded(&mut harness, "c", &announcement(5));
        let sealed = seal(&harness, "c", &announcement(4));
        let chunk = [&header(frames::ANNOUNCE, sealed.len() as u32)[..], &sealed].concat().into();
        harness.step(CoreInput::Data { channel, chunk }).iter().any(|it| {
            matches!(it, CoreOutput::Output { output: Output::Notice(Notice::RolledBack(_)), .. })
        })
    };
    assert!(is_told_to_reset(false));
    assert!(!is_told_to_reset(true));
}

/// GRP-08: a follower keeps responding while it receives a large entry, which delays the leader's
/// heartbeats.
#[test]
fn grp_08_a_follower_responds_while_receiving_a_large_entry() {
    let mut harness = Harness::new(false);
    harness.join("a");
    harness.link(1);
    let channel = bonded(&mut harness, "a", &leader());
    let append = |bytes: usize| {
        let (term, index) = (raft::Term(1), raft::LogIndex(0));
        let prev = raft::Position::default();
        let (kind, data) = (raft::Kind::Control, Bytes::from(alloc::vec![1; bytes]));
        let run = raft::Run::empty(term, index.next(), kind);
        let run = raft::Run { data, ..run };
        let runs = if bytes == 0 { Vec::new() } else { alloc::vec![run] };
        let append = raft::Append { term, prev, runs, commit: index, round: 1 };
        let message = raft::Message::Append(append);
        let frame = frames::Frame::Raft {
            lineage: Lineage([7; 16]),
            storage_id: StorageId([0; 16]),
            message,
        };
        let mut bytes = Vec::new();
        let mut sink =
            |head: wire::Head, body: Bytes| bytes.extend([head.as_slice(), &body].concat());
        // The peer has received two announcements: the node as an empty member, and as a member of
        // its lineage.
        frames::put_frame(&frame, 2, &mut Vec::new(), &mut sink);
        Bytes::from(bytes)
    };
    let answers = |actions: &[CoreOutput]| {
        // Raft messages have frame kind 4.
        let raft = |action: &&CoreOutput| matches!(action, CoreOutput::Write { head, .. } if head.as_slice()[0] == 4);
        actions.iter().filter(raft).count()
    };
    let first = answers(&harness.step(CoreInput::Data { channel, chunk: append(0) }));
    assert_eq!(first, 2, "it follows, and requests a read index (GRP-71)");
    let large = append(100_000);
    for step in 0..10 {
        harness.now.mono = harness.now.mono + Duration::from_millis(500);
        for part in 0..3 {
            let from = (step * 3 + part) * 1_000;
            let chunk = large.slice(from..from + 1_000);
            let said = answers(&harness.step(CoreInput::Data { channel, chunk }));
            assert_eq!(said, usize::from(part == 0), "now and then");
        }
    }
}
