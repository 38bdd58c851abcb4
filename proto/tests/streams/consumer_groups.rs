//! Randomized tests of consumer groups: each item is assigned to one worker at a time until it is
//! acknowledged.

use std::{collections::BTreeMap, ops::Range};

use mosaik_proto::{
    Core as _,
    ids::{ChannelId, ProducerId, StreamId},
    rng::Rng,
    streams::{Input, Output},
    wire::{self, CloseCode},
};
use mosaik_testkit::size;

use super::{after, closed, data};
use crate::common::{
    links::frame,
    streams::{Bench, read_items},
};

const JOBS: u8 = 9;
const SETTLE: u8 = 10;
const SHARE: u8 = 12;
const NOTICE: u8 = 13;

/// The items assigned to one worker: the delivery count for each sequence number.
type Hands = BTreeMap<u64, u32>;

/// A producer under test, and a model of its workers.
struct ConsumerGroup {
    bench: Bench,
    rng: Rng,
    next: u64,
    offered: u64,
    workers: BTreeMap<u64, (u64, Hands)>,
    deliveries: BTreeMap<u64, u32>,
    confirmed: Hands,
}

impl ConsumerGroup {
    fn new(seed: u64) -> Self {
        let bench = after(&["producer 1 s tail=100/100000", "peer b"]);
        let rng = Rng::new([seed as u8; 32]).fork(&seed.to_string());
        let (workers, deliveries, confirmed) = Default::default();
        Self { bench, rng, next: 1, offered: 0, workers, deliveries, confirmed }
    }

    fn join(&mut self) {
        let (channel, window) = (self.next, 1 + self.rng.below(9));
        self.next += 2;
        self.workers.insert(channel, (window, Hands::new()));
        self.bench.run(&format!("accept b {channel}"));
        let share = wire::encode(&(StreamId::from("s"), (window, 300_u64), None::<u64>, "w"));
        self.step(data(channel, frame(SHARE, &share)));
    }

    fn step(&mut self, event: Input) {
        let mut repeated = Vec::new();
        for action in self.bench.step(event) {
            match action {
                Output::Write { channel, head, body } if head.as_slice()[0] == JOBS => {
                    let jobs = self.take(channel, &[&head.as_slice()[5..], &body].concat());
                    repeated.extend(jobs.map(|job| (channel, job)));
                }
                Output::Close { channel, code } => {
                    assert_eq!(code, CloseCode::GRACEFUL_SHUTDOWN);
                    let (_, hands) = self.workers.remove(&channel.0).unwrap();
                    assert!(hands.is_empty(), "nobody is sent away at work");
                }
                _ => {}
            }
        }
        // STR-36: a repeated delivery counts only once the worker has started it.
        for (channel, job) in repeated {
            self.step(data(channel.0, frame(NOTICE, &wire::encode(&(0_u8, job)))));
        }
    }

    /// Gives jobs to a worker, and returns those that were delivered before.
    fn take(&mut self, channel: ChannelId, payload: &[u8]) -> Range<u64> {
        let (first, count, rest) = read_items(&payload.to_vec().into());
        let deliveries = u32::from_be_bytes(rest[..4].try_into().unwrap());
        for number in first..first + u64::from(count) {
            let held = self.workers.values().any(|(_, hands)| hands.contains_key(&number));
            assert!(!held && !self.confirmed.contains_key(&number), "{number} is with one worker");
            let before = self.deliveries.insert(number, deliveries).unwrap_or(0);
            assert_eq!(deliveries, before + 1, "{number}");
            let (window, hands) = self.workers.get_mut(&channel.0).unwrap();
            hands.insert(number, deliveries);
            assert!(hands.len() as u64 <= *window, "no more than the worker takes");
        }
        first..if deliveries > 1 { first + u64::from(count) } else { first }
    }

    /// Makes a random worker acknowledge one of its items if `done` is true, or return it
    /// otherwise.
    fn settle(&mut self, done: bool) {
        let busy: Vec<_> = self
            .workers
            .iter()
            .filter(|(_, (_, hands))| !hands.is_empty())
            .map(|(c, _)| *c)
            .collect();
        let Some(channel) = busy.get(self.rng.below(busy.len().max(1) as u64) as usize) else {
            return;
        };
        let hands = &mut self.workers.get_mut(channel).unwrap().1;
        let at = self.rng.below(hands.len() as u64) as usize;
        let (number, deliveries) = hands.iter().nth(at).map(|(n, d)| (*n, *d)).unwrap();
        hands.remove(&number);
        if done {
            self.confirmed.insert(number, deliveries);
        }
        let word = wire::encode(&(done, deliveries, number, number));
        self.step(data(*channel, frame(SETTLE, &word)));
    }

    fn leave(&mut self) {
        if let Some((channel, _)) = self.workers.pop_first() {
            self.bench.run("state");
            let reason = mosaik_proto::links::DownReason::Lost;
            self.step(Input::ChannelDown { channel: ChannelId(channel), reason });
        }
    }

    fn offer(&mut self) {
        let room = self.bench.room(1);
        if room.0 > 0 && room.1 > 0 {
            let (items, size) = (1 + self.rng.below(8), self.rng.below(100) as usize);
            self.offered += items;
            self.step(crate::common::streams::offer(1, items as u32, size));
        }
    }

    /// Advances time, so that returned items are due for redelivery.
    fn wait(&mut self) {
        while let Some(at) = self.bench.core.deadline().filter(|_| !self.workers.is_empty()) {
            self.bench.now = crate::common::clock(at.max(self.bench.now.mono));
            self.step(Input::Timeout);
            if self.rng.chance(500_000) {
                break;
            }
        }
    }
}

/// STR-29, STR-31, STR-33: each item is assigned to one worker at a time, with the correct delivery
/// count, until it is acknowledged. The producer closes when all items are.
#[test]
fn str_29_an_item_is_with_one_worker_until_it_is_confirmed() {
    for seed in 0..size::count(300) {
        let mut group = ConsumerGroup::new(seed);
        group.join();
        for _ in 0..300 {
            match group.rng.below(20) {
                0 => group.join(),
                1 => group.leave(),
                2 | 3 => group.settle(false),
                4..=7 => group.offer(),
                8 => group.wait(),
                _ => group.settle(true),
            }
        }
        group.join();
        group.join();
        group.step(Input::CloseProducer(ProducerId(1)));
        for _ in 0..10_000 {
            group.settle(true);
            group.wait();
        }
        assert!(
            group.confirmed.keys().copied().eq(0..group.offered),
            "seed {seed}: all are confirmed"
        );
        assert!(group.workers.is_empty(), "seed {seed}: the producer has ended");
    }
}

/// STR-03, STR-29, STR-31: an invalid message from a worker closes its channel.
#[test]
fn str_31_nonsense_of_workers_ends_their_channel() {
    let share = |window: (u64, u64), name: &str| {
        frame(SHARE, &wire::encode(&(StreamId::from("s"), window, None::<u64>, name)))
    };
    let settle = |first: u64, last: u64| frame(SETTLE, &wire::encode(&(true, 1_u32, first, last)));
    let good = share((4, 100), "w");
    for (first, then) in [
        (share((0, 100), "w"), None),
        (share((4, 0), "w"), None),
        (share((u64::MAX, 100), "w"), None),
        (good.clone(), Some(settle(1, 0))),
        (good.clone(), Some(settle(0, 9))),
        (good.clone(), Some(settle(u64::MAX, u64::MAX))),
        (good.clone(), Some(frame(2, &wire::encode(&(9_u64, 900_u64))))),
        (good.clone(), Some(good)),
    ] {
        let mut bench = after(&["producer 1 s", "peer b", "accept b 1"]);
        let mut actions = bench.step(data(1, first));
        if let Some(then) = then {
            assert_eq!(closed(&actions), None);
            bench.run("offer 1 2 10");
            actions = bench.step(data(1, then));
        }
        assert_eq!(closed(&actions), Some(CloseCode::PROTOCOL_VIOLATION));
    }
}

/// STR-17, STR-29: arbitrary work queue messages crash neither side, and well-behaved workers are
/// still served.
#[test]
fn str_17_arbitrary_worker_frames_cause_no_panic() {
    for seed in 0..size::count(300) {
        let mut rng = Rng::new([9; 32]).fork(&seed.to_string());
        let mut bench = after(&["producer 1 s tail=100/100000 patient", "peer b", "accept b 1"]);
        let window = (1 + rng.below(9), 300_u64);
        let share = wire::encode(&(StreamId::from("s"), window, Some(3_u64), "w"));
        bench.step(data(1, frame(SHARE, &share)));
        let mut open = true;
        for _ in 0..200 {
            if !open {
                bench.run("accept b 1");
                bench.step(data(1, frame(SHARE, &share)));
            }
            let (first, last) = (rng.below(30), rng.below(30));
            let word = wire::encode(&(rng.chance(500_000), rng.below(4) as u32, first, last));
            let before = bench.take().len();
            if bench.room(1).0 > 0 && bench.room(1).1 > 0 {
                bench.step_offer(1, 1 + rng.below(5) as u32, 10);
            }
            open = closed(&bench.step(data(1, frame(SETTLE, &word)))).is_none();
            assert!(before < 100, "a word makes few actions");
        }

        let window = 1 + rng.below(9);
        let consumer = format!("consumer 1 s window={window}/100 group=w");
        let mut bench = after(&[&consumer, "peer b streams=s", "link b 1", "welcome 2 1/0"]);
        let mut given = 0;
        loop {
            let (first, count, size) = (rng.below(20), rng.below(4), rng.below(30));
            let command = format!("jobs 2 {first} {count} {size} again={}", rng.below(3));
            let shown = bench.run(&command).join("\n");
            if shown.contains("close ch2 PROTOCOL_VIOLATION") {
                break;
            }
            given += count;
            assert!(given <= window, "seed {seed}: {shown}");
        }
    }
}

/// STR-17, STR-34: arbitrary job notices cause no failure, and no job is abandoned twice.
#[test]
fn str_34_any_notices_are_survived() {
    const UNDECODABLE: u8 = 7;
    for seed in 0..size::count(200) {
        let mut rng = Rng::new([9; 32]).fork(&seed.to_string());
        let mut bench = after(&["producer 1 s deliveries=2", "peer b"]);
        let share = wire::encode(&(StreamId::from("s"), (4_u64, 300_u64), None::<u64>, "w"));
        let join = |bench: &mut Bench, channel: u64| {
            bench.run(&format!("accept b {channel}"));
            bench.step(data(channel, frame(SHARE, &share)));
        };
        join(&mut bench, 1);
        join(&mut bench, 3);
        bench.step_offer(1, 10, 10);
        for _ in 0..300 {
            let (channel, job) = (1 + 2 * rng.below(2), rng.below(10));
            let chunk = match rng.below(20) as u8 {
                0 => {
                    bench.end(ChannelId(channel), mosaik_proto::links::DownReason::Lost);
                    join(&mut bench, channel);
                    continue;
                }
                1 => frame(NOTICE, &wire::encode(&(3_u8, job))),
                2..6 => frame(NOTICE, &wire::encode(&(0_u8, job))),
                6..9 => frame(NOTICE, &wire::encode(&(1_u8, job))),
                9..12 => frame(NOTICE, &wire::encode(&2_u8)),
                12 => frame(UNDECODABLE, &wire::encode(&(1_u64, job))),
                _ => frame(SETTLE, &wire::encode(&(false, 1 + rng.below(3) as u32, job, job))),
            };
            assert_eq!(closed(&bench.step(data(channel, chunk))), None, "seed {seed}");
            bench.now =
                crate::common::clock(bench.now.mono + core::time::Duration::from_millis(300));
            bench.step(Input::Timeout);
        }
        let mut dead = std::collections::BTreeSet::new();
        for report in bench.reports.drain(..) {
            if let mosaik_proto::streams::Report::DeadLetter(job) = report {
                assert!(dead.insert(job.number), "seed {seed}: {job:?}");
            }
        }
        let garbage = bench.step(data(1, frame(NOTICE, &[9])));
        assert_eq!(closed(&garbage), Some(CloseCode::PROTOCOL_VIOLATION));
    }
}
