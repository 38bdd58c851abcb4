//! Replication cores on one thread, connected without a transport.

use std::{collections::VecDeque, time::Duration};

use mosaik_proto::{
    Core as _, Digest, Outbox,
    crypto::SecretKey,
    discovery::{Catalog, LocalEntry},
    eventual::{self, Action, Config, Env, Event, Input, State, Write},
    groups::GroupKey,
    ids::{ChannelId, GroupId, LinkId},
    links::{DownReason, Paths},
    rng::Rng,
    time::{Now, UnixMillis},
};

const ID: GroupId = Digest::from_bytes([1; 32]);
/// The virtual time that one batch of writes takes.
const TURN: Duration = Duration::from_micros(100);

pub(crate) struct Replicas {
    cores: Vec<(eventual::Replicas, Catalog)>,
    /// The two ends of each channel.
    channels: Vec<[(usize, ChannelId); 2]>,
    accepted: u64,
    queue: VecDeque<(usize, Event)>,
    now: Now,
    sent: usize,
}

impl Replicas {
    pub(crate) fn connected(count: u8) -> Self {
        let (network, wall) = (Digest::zero(), UnixMillis(1_800_000_000_000));
        let entry = |at| {
            let mut entry = LocalEntry::new(network, SecretKey::from_bytes(&[at; 32]), wall);
            entry.edit(wall, |draft| draft.add_group(ID)).unwrap();
            entry.signed().clone()
        };
        let core = |at| {
            let mut catalog = Catalog::new(network, entry(at).id());
            (0..count).filter(|other| *other != at).for_each(|other| catalog.set(entry(other)));
            (eventual::Replicas::new(entry(at).id(), Rng::new([at; 32])), catalog)
        };
        let (cores, now) = ((0..count).map(core).collect(), Now { wall, ..Now::default() });
        let (channels, queue) = (Vec::new(), VecDeque::new());
        let mut replicas = Self { cores, channels, accepted: 0, queue, now, sent: 0 };
        (0..count.into()).for_each(|at| replicas.open(at, State::default()));
        replicas.connect();
        replicas
    }

    /// Connects all cores, and returns the bytes that they send until they are equal and silent.
    pub(crate) fn connect(&mut self) -> usize {
        let before = self.sent;
        for (at, other) in self.pairs() {
            let (peer, link) = (self.cores[other].1.local_id(), LinkId(other as u64));
            self.queue.push_back((at, Event::Connected { peer, link, binding: [0; 32] }));
        }
        (0..10).for_each(|_| self.run(Duration::from_millis(10)));
        let seen = |at: usize| self.cores[at].0.get(&ID).unwrap().content().seen();
        assert!((0..self.cores.len()).all(|at| seen(at) == seen(0)));
        self.sent - before
    }

    pub(crate) fn disconnect(&mut self) {
        for (at, other) in self.pairs() {
            self.queue.push_back((at, Event::Disconnected(self.cores[other].1.local_id())));
        }
        let ends = self.channels.drain(..).flatten();
        self.queue.extend(ends.map(|(at, id)| (at, Event::ChannelDown(id, DownReason::Lost))));
        self.run(TURN);
    }

    /// Restarts all cores with their states, so that their tails are empty.
    pub(crate) fn restart(&mut self) {
        for at in 0..self.cores.len() {
            let (core, catalog) = &mut self.cores[at];
            let state = core.get(&ID).unwrap().state().clone();
            *core = eventual::Replicas::new(catalog.local_id(), Rng::new([9; 32]));
            self.open(at, state);
        }
    }

    /// Writes to one core, and waits until its pushes have arrived.
    pub(crate) fn write(&mut self, at: usize, keys: &[String]) {
        let insert = |key: &String| Write::Insert(key.as_str().into(), [0; 8][..].into());
        let writes = Input::Write(keys.iter().map(insert).collect());
        self.queue.push_back((at, Event::Input(ID, writes)));
        self.run(TURN);
    }

    fn open(&mut self, at: usize, state: State) {
        let mut config = Config::new(GroupKey::from_secret("key"));
        config.durable = true;
        let loaded = Input::Loaded { state, log_bytes: 0 };
        let inputs = [Input::Open(Box::new(config)), loaded, Input::Watch(true)];
        self.queue.extend(inputs.map(|input| (at, Event::Input(ID, input))));
    }

    fn pairs(&self) -> impl Iterator<Item = (usize, usize)> + use<> {
        let count = self.cores.len();
        (0..count * count).map(move |it| (it / count, it % count)).filter(|(a, b)| a != b)
    }

    fn run(&mut self, time: Duration) {
        self.now.mono = self.now.mono + time;
        let due = |at: &usize| self.cores[*at].0.deadline().is_some_and(|at| at <= self.now.mono);
        self.queue.extend((0..self.cores.len()).filter(due).map(|at| (at, Event::Timeout)));
        let (mut out, paths) = (Outbox::new(), Paths::default());
        while let Some((at, event)) = self.queue.pop_front() {
            let (core, catalog) = &mut self.cores[at];
            core.handle(Env { now: self.now, catalog, paths: &paths }, event, &mut out);
            out.drain().for_each(|action| self.execute(at, action));
        }
    }

    fn execute(&mut self, at: usize, action: Action) {
        let opposite = |id| {
            let ends = self.channels.iter().find(|ends| ends.contains(&(at, id)))?;
            Some(ends[usize::from(ends[0].0 == at)])
        };
        match action {
            Action::Open(link, id) => {
                self.accepted += 1;
                let (other, theirs) = (link.0 as usize, ChannelId::driver(self.accepted));
                self.channels.push([(at, id), (other, theirs)]);
                self.queue.push_back((other, Event::Accepted(self.cores[at].1.local_id(), theirs)));
            }
            Action::Write(id, head, body) => {
                let Some((other, theirs)) = opposite(id) else { return };
                let bytes = [head.as_slice(), &body].concat();
                self.sent += bytes.len();
                self.queue.push_back((at, Event::Drained(id, bytes.len() as u32)));
                self.queue.push_back((other, Event::Data(theirs, bytes.into())));
            }
            Action::Close(id, code) => {
                let down = |(other, id)| (other, Event::ChannelDown(id, DownReason::Closed(code)));
                self.queue.extend(opposite(id).map(down));
            }
            Action::Report(_, eventual::Report::Persist { ticket, .. })
            | Action::Report(_, eventual::Report::Snapshot { ticket, .. }) => {
                self.queue.push_back((at, Event::Input(ID, Input::Persisted(ticket))));
            }
            _ => {}
        }
    }
}
