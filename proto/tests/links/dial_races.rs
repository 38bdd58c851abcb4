//! Tests two links cores that dial each other, over a transport that reorders events where it may.

use std::collections::BTreeSet;

use mosaik_proto::{
    Core as _, CoreId,
    ids::{ChannelId, LinkId, Side},
    links::{DownReason, Input, Output},
    rng::Rng,
    time::Instant,
    wire::{CloseCode, Protocol},
};
use mosaik_testkit::net::{Network, Queues, written};
use mosaik_testkit::size;

use crate::common::{clock, id, links::Bench};

const NAMES: [&str; 2] = ["b", "x"];

/// An event in flight to one of the two cores.
enum Due {
    Up(Side),
    ChannelUp(ChannelId),
    Data(Input),
    Down(DownReason),
}

struct Pair {
    ends: [Bench; 2],
    rng: Rng,
    /// The events in flight, ordered per end, link and channel. `None` holds the link's own events.
    queues: Queues<(usize, LinkId, Option<ChannelId>), Due>,
    net: Network,
    /// The links that each end currently considers up.
    up: BTreeSet<(usize, LinkId)>,
    /// The number of streams that were opened.
    streams: u64,
    /// The number of streams, at either end, that closed although no link was lost.
    cut: usize,
}

impl Pair {
    fn new(seed: u64) -> Self {
        let rng = Rng::new([seed as u8; 32]).fork(&seed.to_string());
        let ends = [0, 1].map(|end| Bench::of(NAMES[end], rng.fork(NAMES[end]).bytes()));
        let (queues, net, up) = Default::default();
        Self { ends, rng, queues, net, up, streams: 0, cut: 0 }
    }

    fn push(&mut self, end: usize, link: LinkId, channel: Option<ChannelId>, due: Due) {
        self.queues.push((end, link, channel), self.now(), due);
    }

    fn want(&mut self, end: usize) {
        let peer = id(NAMES[1 - end]);
        self.step(end, Input::Want { interest: CoreId::Streams, peer, addrs: Vec::new() });
    }

    fn step(&mut self, end: usize, event: Input) {
        for action in self.ends[end].step(event) {
            self.act(end, action);
        }
    }

    fn act(&mut self, end: usize, action: Output) {
        let other = 1 - end;
        match action {
            Output::Dial { .. } => {
                let link = self.net.connect(end, other);
                self.push(end, link, None, Due::Up(Side::Dialer));
            }
            Output::OpenChannel { link, channel, .. } => {
                let (_, theirs) = self.net.open(link, (end, channel)).unwrap();
                self.push(other, link, Some(theirs), Due::ChannelUp(theirs));
            }
            Output::Write { channel, head, body } => {
                let (link, (_, channel)) = self.net.route((end, channel)).unwrap();
                let data = Input::Data { channel, chunk: written(head, &body) };
                self.push(other, link, Some(channel), Due::Data(data));
            }
            Output::CloseLink { link, code } => {
                self.up.remove(&(end, link));
                self.queues.discard(|key| (key.0, key.1) == (end, link));
                self.push(other, link, None, Due::Down(DownReason::Closed(code)));
            }
            // Open a stream as soon as the link is up, so that it may overtake `READY`.
            Output::Connected { link, .. } => {
                self.streams += 1;
                let channel = Protocol::Stream.channel(self.streams);
                self.step(end, Input::Open { link, channel, protocol: Protocol::Stream });
            }
            Output::ChannelDown { .. } => self.cut += 1,
            _ => {}
        }
    }

    /// Delivers a random eligible event. Returns false if there is none.
    fn deliver(&mut self) -> bool {
        let mut ready: Vec<_> = self.queues.pending().map(|(_, key)| key).collect();
        ready.retain(|(end, link, channel)| channel.is_none() || self.up.contains(&(*end, *link)));
        if ready.is_empty() {
            return false;
        }
        let key = ready[self.rng.below(ready.len() as u64) as usize];
        let (end, link, _) = key;
        match self.queues.pop(key).unwrap() {
            Due::Up(side) => {
                self.up.insert((end, link));
                if side == Side::Dialer {
                    self.push(1 - end, link, None, Due::Up(Side::Listener));
                }
                let event = self.ends[end].link_up(link, NAMES[1 - end], side);
                self.step(end, event);
            }
            Due::ChannelUp(channel) => {
                self.ends[end].channel_up(link, channel);
                self.step(end, Input::ChannelUp { link, channel });
            }
            Due::Data(event) => self.step(end, event),
            Due::Down(reason) => {
                self.queues.discard(|key| (key.0, key.1) == (end, link));
                if self.up.remove(&(end, link)) {
                    self.step(end, Input::LinkDown { link, reason });
                }
            }
        }
        true
    }

    /// Breaks a link. Each end detects the loss independently.
    fn lose(&mut self) {
        if let Some(link) = self.up.iter().map(|(_, link)| *link).min() {
            self.queues.discard(|(_, on, channel)| on == link && channel.is_some());
            for end in [0, 1] {
                if self.up.contains(&(end, link)) {
                    self.push(end, link, None, Due::Down(DownReason::Timeout));
                }
            }
        }
    }

    /// Advances time to the next deadline of either core, and fires their timers.
    fn tick(&mut self) {
        let Some(at) = self.ends.iter().filter_map(|end| end.core.deadline()).min() else {
            return;
        };
        for end in [0, 1] {
            let now = at.max(self.ends[end].now.mono);
            self.ends[end].now = clock(now);
            self.step(end, Input::Timeout);
        }
    }

    fn now(&self) -> Instant {
        self.ends[0].now.mono
    }

    fn settle(&mut self) {
        let end = self.now() + core::time::Duration::from_secs(60);
        loop {
            if self.deliver() {
                continue;
            }
            if self.now() >= end || self.ends.iter().all(|end| end.core.deadline().is_none()) {
                return;
            }
            self.tick();
        }
    }

    fn link(&self, end: usize) -> Option<LinkId> {
        self.ends[end].core.paths().get(&id(NAMES[1 - end])).map(|path| path.link)
    }
}

/// LINK-04: in any delivery order, both ends agree on one link and no stream is lost.
#[test]
fn link_04_two_that_dial_each_other_agree() {
    for seed in 0..size::count(2_000) {
        let mut pair = Pair::new(seed);
        pair.want(0);
        pair.want(1);
        pair.tick();
        pair.settle();
        assert_eq!(pair.link(0), pair.link(1), "seed {seed}");
        assert!(pair.link(0).is_some(), "seed {seed}");
        assert_eq!(pair.cut, 0, "seed {seed}: a link with work on it was closed");
    }
}

/// LINK-05: the peers reconnect, whenever a link is lost and whenever each end detects it.
#[test]
fn link_05_two_that_lose_each_other_find_back() {
    for seed in 0..size::count(2_000) {
        let mut pair = Pair::new(seed);
        pair.want(0);
        if seed % 2 == 0 {
            pair.want(1);
        }
        for _ in 0..6 {
            pair.tick();
            for _ in 0..pair.rng.below(20) {
                pair.deliver();
            }
            if pair.rng.chance(700_000) {
                pair.lose();
            }
        }
        pair.settle();
        assert_eq!(pair.link(0), pair.link(1), "seed {seed}");
        assert!(pair.link(0).is_some(), "seed {seed}");
    }
}

/// The only link between two peers is never closed as a duplicate.
#[test]
fn link_04_a_single_dial_is_no_duplicate() {
    for seed in 0..size::count(200) {
        let mut pair = Pair::new(seed);
        pair.want((seed % 2) as usize);
        pair.tick();
        pair.settle();
        assert_eq!(pair.link(0), Some(LinkId(1)), "seed {seed}: {}", CloseCode::DUPLICATE);
        assert_eq!(pair.link(1), Some(LinkId(1)));
    }
}
