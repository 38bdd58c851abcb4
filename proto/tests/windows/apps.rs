//! The applications of a node: saturating producers, consumers, call streams and a group member.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use mosaik_proto::{
    Digest,
    functions::{self, Flow, Returned},
    groups::{self, Input, Outcome, Status},
    ids::{ConsumerId, GroupId, ProducerId, SubscriptionId},
    limits,
    node::{Action, Event, Output},
    raft::LogIndex,
    streams::{self, Change, Delivery, item},
    time::Instant,
};

pub(crate) fn group() -> GroupId {
    Digest::from("group")
}

/// Encodes as many items of `size` bytes as fill a batch. Returns their number and the batch.
pub(crate) fn batch(size: u64) -> (u32, Bytes) {
    let items = (u64::from(limits::BATCH_BYTES) / size).max(1);
    let (mut data, payload) = (Vec::new(), vec![0; size as usize]);
    (0..items).for_each(|_| item::append(&mut data, &payload));
    (items as u32, data.into())
}

/// A sender that offers the same batch whenever its window allows.
#[derive(Default)]
pub(crate) struct Sender {
    pub(crate) paused: bool,
    batch: (u32, Bytes),
    /// The bytes that one batch takes from the window.
    cost: u64,
    window: (u64, u64),
    pub(crate) offered: (u64, u64),
}

impl Sender {
    /// Creates a paused sender of `size`-byte items.
    pub(crate) fn new(size: u64) -> Self {
        let batch = batch(size);
        Self { paused: true, cost: u64::from(batch.0) * size, batch, ..Self::default() }
    }

    /// Makes each batch one item.
    pub(crate) fn offer_singly(&mut self) {
        let (items, data) = &self.batch;
        self.cost /= u64::from(*items);
        self.batch = (1, data.slice(..data.len() / *items as usize));
    }

    fn next(&mut self) -> Option<(u32, Bytes)> {
        let room = self.offered.0 < self.window.0 && self.offered.1 < self.window.1;
        (room && !self.paused).then(|| {
            self.offered = (self.offered.0 + u64::from(self.batch.0), self.offered.1 + self.cost);
            self.batch.clone()
        })
    }
}

/// A consumer of one producer.
pub(crate) struct Reader {
    /// The bytes that the consumer reads per tick.
    pub(crate) speed: u64,
    size: u64,
    subscription: SubscriptionId,
    delivered: u64,
    /// The bytes read so far. Only whole items are reported as consumed.
    pub(crate) taken: u64,
    reported: u64,
}

impl Reader {
    pub(crate) const fn new(size: u64) -> Self {
        let subscription = SubscriptionId(0);
        Self { speed: u64::MAX, size, subscription, delivered: 0, taken: 0, reported: 0 }
    }

    pub(crate) const fn queued(&self) -> u64 {
        self.delivered - self.taken
    }
}

#[derive(Default)]
pub(crate) struct Apps {
    pub(crate) producers: Vec<Sender>,
    pub(crate) consumers: Vec<Reader>,
    pub(crate) gaps: usize,
    /// The number of jobs that a worker has acknowledged.
    pub(crate) jobs: u64,
    /// The bytes that were passed to each outgoing call stream.
    pub(crate) flows: BTreeMap<Flow, u64>,
    /// The bytes that arrived on call streams.
    pub(crate) streamed: u64,
    pub(crate) answered: Vec<Instant>,
    pub(crate) commands: Sender,
    pub(crate) committed: u64,
    pub(crate) status: Option<Status>,
    /// The size of this member's snapshots, and the head of the last one.
    pub(crate) snapshot: (u64, Bytes),
    pub(crate) fetch_began: Option<Instant>,
    pub(crate) installed: Option<Instant>,
    pub(crate) read_at: Option<Instant>,
}

impl Apps {
    /// Returns the next batch of items or commands that a window allows.
    pub(crate) fn next_offer(&mut self) -> Option<Event> {
        for (id, sender) in (0..).zip(&mut self.producers) {
            if let Some((items, data)) = sender.next() {
                return Some(Event::Offer {
                    producer: ProducerId(id),
                    items,
                    payload: sender.cost,
                    data,
                });
            }
        }
        let first = self.commands.offered.0;
        let (count, data) = self.commands.next()?;
        Some(Event::Group { group: group(), input: Input::Execute { first, count, data } })
    }

    /// Lets the consumers read for one tick.
    pub(crate) fn tick(&mut self) -> Vec<Event> {
        let mut events = Vec::from_iter(self.next_offer());
        for (id, reader) in (0..).zip(&mut self.consumers) {
            reader.taken += reader.speed.min(reader.queued());
            let items = reader.taken / reader.size;
            if std::mem::replace(&mut reader.reported, items) < items {
                let (consumer, subscription) = (ConsumerId(id), reader.subscription);
                events.push(Event::Consumed {
                    consumer,
                    subscription,
                    items,
                    bytes: items * reader.size,
                });
            }
        }
        events
    }

    pub(crate) fn on_output(&mut self, output: Output, now: Instant, events: &mut VecDeque<Event>) {
        match output {
            Output::Action(Action::Window { producer, items, bytes }) => {
                self.producers[producer.0 as usize].window = (items, bytes);
            }
            Output::Action(Action::Deliver(Delivery { consumer, subscription, items, .. })) => {
                let reader = &mut self.consumers[consumer.0 as usize];
                reader.subscription = subscription;
                reader.delivered += u64::from(items) * reader.size;
            }
            Output::Action(Action::Streams(Change::Gap { .. })) => self.gaps += 1,
            Output::Action(Action::Group { group, output }) => {
                events
                    .extend(self.on_group(output, now).map(|input| Event::Group { group, input }));
            }
            Output::Streams(streams::Report::Jobs(jobs)) => {
                let streams::Jobs {
                    consumer, subscription, incarnation, deliveries, first, ..
                } = jobs;
                self.jobs += u64::from(jobs.items);
                let (last, done) = (first + u64::from(jobs.items) - 1, true);
                events.push_back(Event::Streams(streams::Request::Settle {
                    consumer,
                    subscription,
                    incarnation,
                    deliveries,
                    first,
                    last,
                    done,
                }));
            }
            Output::Functions(report) => {
                events.extend(self.on_call(report, now).map(Event::Functions))
            }
            _ => {}
        }
    }

    /// Answers calls with an empty argument, and streams without end in answer to the others.
    fn on_call(&mut self, report: functions::Report, now: Instant) -> Option<functions::Request> {
        use functions::{Report, Request};
        match report {
            Report::Invoke { invocation, argument, .. } if argument.is_empty() => {
                return Some(Request::Answer { invocation, outcome: Ok(Returned::Ok(argument)) });
            }
            Report::Room(flow @ Flow::Invocation(_), room) => {
                let given = self.flows.entry(flow).or_default();
                let more = room.saturating_sub(*given);
                *given += more;
                return (more > 0).then(|| Request::Send(flow, vec![0; more as usize].into()));
            }
            Report::Came(flow, bytes) => {
                self.streamed += bytes.len() as u64;
                return Some(Request::Took(flow, bytes.len() as u64));
            }
            Report::Answered { result, .. } => self.answered.push(result.map(|_| now).unwrap()),
            _ => {}
        }
        None
    }

    fn on_group(&mut self, output: groups::Output, now: Instant) -> Option<Input> {
        use groups::Output;
        match output {
            Output::Window { commands, bytes } => self.commands.window = (commands, bytes),
            Output::Status(status) => self.status = Some(*status),
            Output::Outcome { count, outcome: Outcome::Committed { .. }, .. } => {
                self.committed += u64::from(count);
            }
            Output::Apply(run) => {
                return Some(Input::Applied(LogIndex(run.entry.0 + u64::from(run.count) - 1)));
            }
            Output::TakeSnapshot { snapshot, head } => {
                self.snapshot.1 = head;
                return Some(Input::SnapshotTaken {
                    snapshot,
                    bytes: self.snapshot.0,
                    digest: group(),
                });
            }
            Output::ReadChunk { read, chunk, .. } => {
                let mut data = if chunk == 0 { self.snapshot.1.to_vec() } else { Vec::new() };
                data.extend_from_slice(&vec![0; limits::SNAPSHOT_CHUNK - data.len()]);
                return Some(Input::Chunk { read, data: Some(data.into()) });
            }
            Output::Barrier(barrier) => return Some(Input::BarrierReached(barrier)),
            Output::FetchBegin { .. } => self.fetch_began = Some(now),
            Output::FetchChunk(_) => return Some(Input::ChunkKept),
            Output::Install { snapshot, .. } => {
                self.installed = Some(now);
                return Some(Input::Installed(snapshot.last.index));
            }
            Output::ReadReady(_) => self.read_at = Some(now),
            _ => {}
        }
        None
    }
}
