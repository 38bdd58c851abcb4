//! The core of groups alone, in one group of three, on a [`GroupHost`]. The
//! two other members know the secret of the group, and may send anything.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use mosaik_group_host::{
    Effect, GroupHost, Job,
    disk::{Disk, Habits},
};
use mosaik_proto::{
    Core as _, Digest, Outbox, PeerId,
    crypto::SecretKey,
    discovery::{Catalog, LocalEntry},
    groups::{CoreInput, CoreOutput, Env, GroupConfig, GroupsCore, Input, Output},
    ids::{ChannelId, LinkId, Side},
    internal::{FrameReader, abilities},
    limits,
    links::{DownReason, Path, Paths},
    raft::LogIndex,
    rng::Rng,
    time::{Instant, Now, UnixMillis},
    wire::decode_first,
};

use super::peers::{WALL, network};

/// Most actions of one step.
const ACTIONS: usize = 20_000;
/// Times that a timeout may be due again at once.
const SPINS: usize = 64;
/// Bytes that may be written to a channel above its debt: one frame.
const FRAME: u64 = 9 * 1024 * 1024;

/// A channel as its other end sees it.
#[derive(Debug, Default)]
pub(crate) struct Channel {
    /// The peer at the other end: 0 has a smaller id than the node, 1 a larger one.
    pub(crate) peer: usize,
    /// True if the peer opened the channel.
    pub(crate) theirs: bool,
    debt: u64,
    reader: FrameReader,
    /// Announcements that the node sent on this channel.
    pub(crate) heard: u32,
}

pub(crate) struct GroupWorld {
    groups: GroupsCore,
    out: Outbox<CoreOutput>,
    pub(crate) now: Now,
    catalog: Catalog,
    paths: Paths,
    pub(crate) me: PeerId,
    pub(crate) peers: [PeerId; 2],
    entry: LocalEntry,
    entries: [LocalEntry; 2],
    pub(crate) channels: BTreeMap<ChannelId, Channel>,
    /// The lineage and storage id of the node's last announcement.
    pub(crate) mine: (Option<[u8; 16]>, [u8; 16]),
    ids: u64,
    joined: bool,
    host: GroupHost<()>,
    /// The batches that the host has applied and the core does not know of, with their sizes.
    applying: VecDeque<(LogIndex, usize)>,
    /// The last entry of the last batch.
    dispatched: LogIndex,
    executed: (u64, u64),
    /// Commands without an outcome.
    open: BTreeSet<u64>,
    reads: BTreeSet<u64>,
    /// The number of chunks that the host has stored and the core does not know of.
    chunks: usize,
}

pub(crate) fn config(network_of_three: bool) -> GroupConfig {
    let mut config = GroupConfig::new(Digest::from("group"), Digest::from("secret"));
    config.snapshots = network_of_three;
    config.restartable = true;
    config
}

fn member(seed: u8) -> LocalEntry {
    let key = SecretKey::from_bytes(&[seed; 32]);
    let mut entry = LocalEntry::new(network(), key, UnixMillis(WALL));
    let edited = entry.edit(UnixMillis(WALL), |draft| {
        draft.groups().insert(config(true).id);
        draft.set_abilities(abilities::BUILT_IN);
    });
    assert_eq!(edited, Ok(true));
    entry
}

impl GroupWorld {
    pub(crate) fn new() -> Self {
        let mut members = [member(1), member(2), member(3)];
        members.sort_by_key(LocalEntry::id);
        let [small, mine, large] = members;
        let me = mine.id();
        let mut world = Self {
            groups: GroupsCore::new(me, Rng::new([1; 32])),
            out: Outbox::new(),
            now: Now { mono: Instant::ZERO, wall: UnixMillis(WALL) },
            catalog: Catalog::new(network(), me),
            paths: Paths::default(),
            me,
            peers: [small.id(), large.id()],
            entry: mine,
            entries: [small, large],
            channels: BTreeMap::new(),
            mine: (None, [0; 16]),
            ids: 0,
            joined: false,
            host: GroupHost::default(),
            applying: VecDeque::new(),
            dispatched: LogIndex(0),
            executed: (0, 0),
            open: BTreeSet::new(),
            reads: BTreeSet::new(),
            chunks: 0,
        };
        let rng = Rng::new([2; 32]);
        world.host.add(config(true), Disk::new(rng.fork("disk"), Habits::default()), rng);
        world.host.members[0].smallest_gap = 1;
        world.host.start();
        world.join();
        world.meet(0);
        world.meet(1);
        world
    }

    /// A number that was not given out before.
    pub(crate) const fn fresh(&mut self) -> u64 {
        self.ids += 1;
        self.ids
    }

    pub(crate) fn join(&mut self) {
        if !self.joined {
            self.joined = true;
            self.host.join(self.now.mono, config(true).id);
            self.run_host();
        }
    }

    pub(crate) fn input(&mut self, input: Input) {
        self.step(CoreInput::Input { group: config(true).id, input });
    }

    /// Links a peer, and adds its entry to the catalog.
    pub(crate) fn meet(&mut self, peer: usize) {
        let id = self.peers[peer];
        self.catalog.set(self.entries[peer].signed().clone());
        if self.paths.get(&id).is_none() {
            let link = LinkId(self.fresh());
            let path = Path { link, rtt: Duration::ZERO, side: Side::Dialer };
            self.paths.set(id, Some(path));
            self.step(CoreInput::Connected { peer: id, link, binding: self.binding(peer) });
        }
        self.step(CoreInput::PeerChanged(id));
    }

    /// The binding of the present link, which both ends know.
    pub(crate) fn binding(&self, peer: usize) -> [u8; 32] {
        [self.paths.get(&self.peers[peer]).map_or(0, |path| path.link.0 as u8); 32]
    }

    pub(crate) fn lose(&mut self, peer: usize) {
        let id = self.peers[peer];
        if self.paths.get(&id).is_some() {
            self.paths.set(id, None);
            let of = |channel: &Channel| channel.peer == peer;
            let gone: Vec<_> =
                self.channels.iter().filter(|(_, c)| of(c)).map(|(id, _)| *id).collect();
            for channel in gone {
                self.down(channel);
            }
            self.step(CoreInput::Disconnected { peer: id });
        }
    }

    pub(crate) fn down(&mut self, channel: ChannelId) {
        if self.channels.remove(&channel).is_some() {
            self.step(CoreInput::ChannelDown { channel, reason: DownReason::Finished });
        }
    }

    /// A channel that a peer opens.
    pub(crate) fn accept(&mut self, peer: usize) -> Option<ChannelId> {
        self.paths.get(&self.peers[peer])?;
        let channel = ChannelId::driver(self.fresh());
        self.channels.insert(channel, Channel { peer, theirs: true, ..Channel::default() });
        self.step(CoreInput::Accepted { peer: self.peers[peer], channel });
        Some(channel)
    }

    pub(crate) fn say(&mut self, channel: ChannelId, bytes: Vec<u8>, cut: usize) {
        let cut = cut.min(bytes.len());
        for chunk in [&bytes[..cut], &bytes[cut..]] {
            if self.channels.contains_key(&channel) && !chunk.is_empty() {
                self.step(CoreInput::Data { channel, chunk: Bytes::copy_from_slice(chunk) });
            }
        }
    }

    pub(crate) fn drain(&mut self, channel: ChannelId) {
        if let Some(open) = self.channels.get_mut(&channel) {
            let bytes = core::mem::take(&mut open.debt) as u32;
            self.step(CoreInput::Drained { channel, bytes });
        }
    }

    pub(crate) fn advance(&mut self, by: Duration) {
        self.now.mono = self.now.mono + by;
        self.now.wall.0 += by.as_millis() as u64;
        self.step(CoreInput::Timeout);
    }

    // --- clients, and the timing of the host ----------------------------------------------

    /// Reports the oldest batch as applied.
    pub(crate) fn apply(&mut self) {
        if let Some((through, _)) = self.applying.pop_front() {
            self.input(Input::Applied(through));
        }
    }

    pub(crate) fn execute(&mut self, count: u32, size: usize) {
        let data = super::frame_generator::batch(count, size);
        let (first, bytes) = self.executed;
        let after = (first + u64::from(count), bytes + data.len() as u64);
        let window = self.host.members[0].window;
        if self.joined && after.0 <= window.commands && after.1 <= window.bytes {
            self.executed = after;
            self.open.extend(first..after.0);
            self.input(Input::Execute { first, count, data: data.into() });
        }
    }

    pub(crate) fn read(&mut self) {
        let read = self.fresh();
        if self.joined {
            self.reads.insert(read);
            self.input(Input::Read(read));
        }
    }

    pub(crate) fn keep_chunk(&mut self) {
        if self.chunks > 0 {
            self.chunks -= 1;
            self.input(Input::ChunkKept);
        }
    }

    /// Handles the effects of the host. The fuzzer's input decides when the core hears of applied
    /// commands and stored chunks.
    fn run_host(&mut self) {
        while let Some(effect) = self.host.poll(self.now.mono) {
            match effect {
                Effect::Input(_, Input::Applied(_)) => {}
                Effect::Input(_, Input::ChunkKept) => {
                    self.chunks += 1;
                    assert!(self.chunks <= limits::FETCH_ASKS + 1, "no more than the window");
                }
                // Every other snapshot cannot be stored.
                Effect::Input(group, Input::SnapshotTaken { snapshot, .. })
                    if snapshot.last.index.0 % 2 == 0 =>
                {
                    let input = Input::SnapshotFailed(snapshot.last.index);
                    self.handle(CoreInput::Input { group, input });
                }
                Effect::Input(group, input) => self.handle(CoreInput::Input { group, input }),
                Effect::Node(input) => self.handle(CoreInput::Node(input)),
                Effect::Record => {
                    let edited = self.entry.edit(self.now.wall, |draft| self.host.advertise(draft));
                    assert!(edited.is_ok(), "peers cannot fill the node's record");
                    self.catalog.set(self.entry.signed().clone());
                    self.handle(CoreInput::PeerChanged(self.me));
                }
                Effect::Done(_, _, job) => self.on_job(&job),
                Effect::Closed(_) => {
                    assert!(self.joined, "closed once");
                    (self.joined, self.executed, self.chunks) = (false, (0, 0), 0);
                    self.reads.clear();
                    self.open.clear();
                    self.on_job(&Job::Reset);
                }
                Effect::Violation(what) => panic!("{what}"),
            }
        }
    }

    fn on_job(&mut self, job: &Job) {
        match *job {
            Job::Apply(ref applying) => {
                let last = core::mem::replace(&mut self.dispatched, applying.through());
                assert!(applying.entry > last, "{:?} behind {last:?}", applying.entry);
                self.applying.push_back((applying.through(), applying.data.len()));
                let waiting: usize = self.applying.iter().map(|(_, bytes)| bytes).sum();
                assert!(waiting <= limits::APPLY_BYTES + FRAME as usize, "{waiting} bytes wait");
            }
            Job::Reset => {
                self.applying.clear();
                self.dispatched = LogIndex(0);
            }
            Job::Outcome { first, count, .. } => {
                for number in first..first + u64::from(count) {
                    assert!(self.open.remove(&number), "{number} has one outcome");
                }
            }
            Job::ReadReady(read) => assert!(self.reads.remove(&read), "a read ends once"),
            Job::TakeSnapshot { .. }
            | Job::Install { .. }
            | Job::TakeDigest(_)
            | Job::Barrier(_) => {}
        }
    }

    // --- a step ----------------------------------------------------------------------------

    /// Handles one event, and checks what must hold after every step.
    pub(crate) fn step(&mut self, event: CoreInput) {
        let due = matches!(event, CoreInput::Timeout);
        self.handle(event);
        self.run_host();
        let mut spins = 0;
        while due && self.groups.deadline().is_some_and(|at| at <= self.now.mono) {
            spins += 1;
            assert!(spins < SPINS, "a timeout makes progress");
            self.handle(CoreInput::Timeout);
            self.run_host();
        }
    }

    fn handle(&mut self, event: CoreInput) {
        let env = Env { now: self.now, catalog: &self.catalog, paths: &self.paths };
        self.groups.handle(env, event, &mut self.out);
        assert!(self.out.len() < ACTIONS, "a step does bounded work: {}", self.out.len());
        for action in self.out.drain().collect::<Vec<_>>() {
            self.act(action);
        }
        self.host.end_step(self.now.mono);
    }

    fn act(&mut self, action: CoreOutput) {
        match action {
            CoreOutput::Open { link, channel } => {
                let up = |at: &usize| {
                    self.paths.get(&self.peers[*at]).is_some_and(|path| path.link == link)
                };
                let peer = (0..2).find(up).expect("a link that is up");
                let known = self.channels.insert(channel, Channel { peer, ..Channel::default() });
                assert!(known.is_none(), "a channel is named once");
            }
            CoreOutput::Write { channel, head, body } => {
                let Some(open) = self.channels.get_mut(&channel) else {
                    panic!("{channel:?} is written to, but it is not open");
                };
                open.debt += (head.len() + body.len()) as u64;
                assert!(open.debt <= limits::BOND_DEBT + FRAME, "it owes {} bytes", open.debt);
                let mut chunk: Bytes = [head.as_slice(), &body].concat().into();
                let limit = |_| Some(FRAME as u32);
                while let Ok(Some(frame)) = open.reader.read(&mut chunk, limit) {
                    let sealed = match frame.kind {
                        1 => decode_first::<(Digest, u8, u64)>(&frame.payload)
                            .ok()
                            .filter(|((_, class, _), _)| *class == 0)
                            .map(|(_, sealed)| sealed),
                        2 => Some(&frame.payload[..]),
                        _ => None,
                    };
                    let said = sealed.and_then(|sealed| sealed.get(32..));
                    if let Some((mine, _)) = said.and_then(|said| decode_first(said).ok()) {
                        self.mine = mine;
                        open.heard += 1;
                    }
                }
            }
            CoreOutput::Close { channel, .. } => {
                assert!(self.channels.remove(&channel).is_some(), "{channel:?} ends once");
            }
            CoreOutput::Output { group, output } => {
                match output {
                    Output::ReadFailed(read) => {
                        assert!(self.reads.remove(&read), "a read ends once")
                    }
                    Output::FetchBegin { .. } | Output::FetchCancel => self.chunks = 0,
                    _ => {}
                }
                self.host.output(self.now.mono, group, None, output);
            }
            CoreOutput::Node(output) => self.host.node_output(output),
            CoreOutput::Want(_)
            | CoreOutput::Unwant(_)
            | CoreOutput::Count(_)
            | CoreOutput::Left => {}
        }
    }
}
