//! Tells the sinks of a corridor what its sources and stages have lost (COR-06).
//!
//! Reports travel on a stream of their own, directly to the sinks, so they also arrive while a stage
//! is down. A node that crashes does not end that stream, which the sinks see as an unknown gap.

use std::{iter, sync::Arc, time::Duration};

use mosaik_proto::{
    PeerId,
    ids::ProducerId,
    streams::{Owner, Replay, Request},
    time::Instant,
};
use serde::{Deserialize, Serialize};

use crate::{
    streams::{
        StreamEvent,
        consumer::{Consumer, builder::ConsumerBuilder, shared_state::ConsumerState},
        producer::{Producer, builder::ProducerBuilder},
        subscriptions::Subscriptions,
    },
    sync::broadcast::{Events, RecvError},
};

/// The reports that a node keeps for a sink that is slow or disconnected. One that misses some
/// counts an unknown gap.
const REPORTS: u64 = 1_024;
/// An upper bound on the size of an encoded report.
const REPORT_BYTES: u64 = 64;
/// The time from a sink's first subscription until it has found the nodes that were already running.
const DISCOVERY: Duration = Duration::from_secs(10);

/// Items of this peer's producer that no sink will get.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Loss {
    Gap { peer: PeerId, first: u64, last: u64 },
    Undecodable { peer: PeerId, items: u64, last: u64 },
    Unknown { peer: PeerId },
}

/// Reports the losses of one producer or consumer.
#[derive(Debug)]
pub(super) struct Reporter {
    me: PeerId,
    events: Events<StreamEvent>,
    /// Shared by all sources and stages of the corridor on this node.
    reports: Producer<Loss>,
}

impl Reporter {
    pub(super) fn new(builder: ProducerBuilder<'_, Loss>, me: PeerId, of: &Subscriptions) -> Self {
        let reports = builder
            .lossy()
            .retain_items()
            .with_tail(REPORTS, REPORTS * REPORT_BYTES)
            .build_or_existing();
        let events = of.events.subscribe().with_history();
        Self { me, events, reports }
    }

    pub(super) fn producer(&self) -> ProducerId {
        self.reports.state().id
    }

    /// Reports what a stage's consumer has missed. The sinks notice a lost producer themselves.
    pub(super) fn report_input(&mut self) {
        self.report(|event| match event {
            StreamEvent::Gap { peer, first, last } => Some(Loss::Gap { peer, first, last }),
            StreamEvent::Undecodable { peer, items, last } => {
                Some(Loss::Undecodable { peer, items, last })
            }
            _ => None,
        });
    }

    /// Reports the items that a producer has given up without telling its consumers.
    pub(super) fn report_output(&mut self) {
        let peer = self.me;
        self.report(|event| match event {
            StreamEvent::DeadLetter { number, .. } => {
                Some(Loss::Gap { peer, first: number, last: number })
            }
            // Some of the unconfirmed items may still arrive.
            StreamEvent::Undone { .. } => Some(Loss::Unknown { peer }),
            _ => None,
        });
    }

    fn report_unknown(&self) {
        self.send(Loss::Unknown { peer: self.me });
    }

    fn report(&mut self, loss_of: impl Fn(StreamEvent) -> Option<Loss>) {
        loop {
            match self.events.try_recv() {
                Ok(Some(event)) => {
                    if let Some(loss) = loss_of(event) {
                        self.send(loss);
                    }
                }
                Err(RecvError::Lagged(_)) => self.report_unknown(),
                Ok(None) | Err(RecvError::Closed) => return,
            }
        }
    }

    fn send(&self, loss: Loss) {
        // A lossy producer refuses only if the node has stopped or thousands of reports are queued.
        let _ = self.reports.try_send(loss);
        // The next sink starts after the last flush, so it gets the reports that no sink has.
        let state = self.reports.state();
        if state.receipts.expect_only(state.accepted()) {
            state.notify_loop();
        }
    }
}

/// Adds the reported losses to the counts and events of a sink.
#[derive(Debug)]
pub(super) struct Listener {
    sink: Arc<ConsumerState>,
    reports: Consumer<Loss>,
    events: Events<StreamEvent>,
    /// The unknown gaps of `reports` that the sink counts.
    unknown_gaps: u64,
    start: Start,
}

impl Listener {
    pub(super) fn new(builder: ConsumerBuilder<'_, Loss>, sink: Arc<ConsumerState>) -> Self {
        let reports = builder.with_own(true).with_window(REPORTS, REPORTS * REPORT_BYTES).build();
        let events = reports.state().subscriptions.events.subscribe().with_history();
        Self { sink, reports, events, unknown_gaps: 0, start: Start::Unconnected }
    }

    pub(super) fn owners(&self) -> [Owner; 2] {
        [self.sink.id, self.reports.state().id].map(Owner::Consumer)
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        match self.start {
            Start::DiscoveringUntil(at) => Some(at),
            Start::Unconnected | Start::Done => None,
        }
    }

    /// Returns `false` once the sink has closed.
    pub(super) fn advance(&mut self, now: Instant) -> bool {
        let sink = &self.sink.subscriptions;
        for loss in iter::from_fn(|| self.reports.try_recv().ok()) {
            count(sink, loss);
        }
        loop {
            match self.events.try_recv() {
                Ok(Some(StreamEvent::UnknownGap { peer })) => {
                    self.unknown_gaps += 1;
                    count(sink, Loss::Unknown { peer });
                }
                Ok(Some(StreamEvent::Gap { peer, .. } | StreamEvent::Undecodable { peer, .. })) => {
                    count(sink, Loss::Unknown { peer });
                }
                Ok(Some(_)) | Err(RecvError::Lagged(_)) => {}
                Ok(None) | Err(RecvError::Closed) => break,
            }
        }
        while self.unknown_gaps > self.reports.unknown_gaps() {
            self.unknown_gaps -= 1;
            sink.resolve_unknown_gap();
        }
        self.advance_start(now);
        !self.sink.subscriptions.is_closed()
    }

    /// COR-05: a stage sends as soon as it has one sink, so the others need a replay.
    fn advance_start(&mut self, now: Instant) {
        let status = &self.sink.subscriptions.status;
        match self.start {
            Start::Unconnected if status.read(|it| it.connected().next().is_some()) => {
                self.start = Start::DiscoveringUntil(now + DISCOVERY);
            }
            Start::DiscoveringUntil(at) if at <= now => {
                self.start = Start::Done;
                for state in [&self.sink, self.reports.state()] {
                    state.request(Request::SetReplay { consumer: state.id, replay: Replay::Tail });
                }
            }
            Start::Unconnected | Start::DiscoveringUntil(_) | Start::Done => {}
        }
    }
}

/// The progress of a sink in finding the stages that were running before it.
#[derive(Clone, Copy, Debug)]
enum Start {
    Unconnected,
    DiscoveringUntil(Instant),
    Done,
}

fn count(sink: &Subscriptions, loss: Loss) {
    match loss {
        Loss::Gap { peer, first, last } => {
            let items = last.saturating_sub(first).saturating_add(1);
            sink.report_upstream_loss(items, StreamEvent::Gap { peer, first, last });
        }
        Loss::Undecodable { peer, items, last } => {
            sink.report_upstream_loss(items, StreamEvent::Undecodable { peer, items, last });
        }
        Loss::Unknown { peer } => {
            sink.log_unknown_gap(peer, false);
            sink.count_unknown_gap();
            sink.events.send(StreamEvent::UnknownGap { peer });
        }
    }
}
