//! Runs the sources, stages and sinks of a node's corridors in the event loop, and stops them in order.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use mosaik_proto::{
    ids::ProducerId,
    internal::sorted::{SortedMap, SortedSet},
    streams::{Owner, Request},
    time::{Instant, TimerQueue},
};

use super::{
    losses::{Listener, Reporter},
    stage::{Ending, Stage},
};
use crate::{
    streams::{consumer::shared_state::ConsumerState, producer::shared_state::ProducerState},
    sync::watch::lock,
};

/// The producers and consumers of all corridors on a node.
#[derive(Debug, Default)]
pub(crate) struct Corridors {
    parts: SortedMap<Owner, Part>,
    /// The parts that depend on each producer or consumer.
    dependents: SortedMap<Owner, SortedSet<Owner>>,
    ready: SortedSet<Owner>,
    timers: TimerQueue<Owner>,
    /// When the stages must have stopped, once the node is shutting down.
    stop_by: Option<Instant>,
}

impl Corridors {
    fn insert(&mut self, part: Part) {
        let owners @ [id, _] = part.owners();
        for owner in owners {
            self.dependents.entry(owner).or_default().insert(id);
        }
        self.ready.insert(id);
        self.parts.insert(id, part);
    }

    /// Schedules the parts that depend on a producer or consumer whose state has changed.
    #[inline]
    pub(crate) fn wake(&mut self, owner: Owner) {
        if let Some(parts) = self.dependents.get(&owner) {
            self.ready.extend(parts);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    pub(crate) fn on_time(&mut self, now: Instant) {
        self.ready.extend(std::iter::from_fn(|| self.timers.pop_due(now)));
    }

    pub(crate) fn stop(&mut self, by: Instant) {
        self.stop_by = Some(by);
        self.ready.extend(self.parts.keys());
    }

    /// Returns the producers that stay open during a shutdown, until their parts have ended.
    pub(crate) fn held_producers(&self) -> SortedSet<ProducerId> {
        let held = self.parts.values().flat_map(|part| match part {
            Part::Output { reporter, .. } => [Some(reporter.producer()), None],
            Part::Input { reporter, stage, .. } => {
                [Some(reporter.producer()), Some(stage.output().id)]
            }
            Part::Sink(_) => [None, None],
        });
        held.flatten().collect()
    }

    /// Runs the scheduled parts. The core must get `requests` before the next event of any producer.
    #[inline]
    pub(crate) fn run(&mut self, now: Instant, requests: &mut VecDeque<Request>) {
        while let Some(id) = self.ready.pop_first() {
            self.run_part(id, now, requests);
        }
    }

    fn run_part(&mut self, id: Owner, now: Instant, requests: &mut VecDeque<Request>) {
        // COR-04: a stage continues until the sources and earlier stages of this node have ended.
        let stop_by = self.stop_by.filter(|by| *by <= now || !self.has_local_input(id));
        let Some(part) = self.parts.get_mut(&id) else { return };
        match part {
            Part::Output { producer, reporter } => {
                reporter.report_output();
                if producer.subscriptions.is_closed() {
                    self.remove(id);
                }
            }
            Part::Input { consumer, reporter, stage } => {
                if let Some(by) = stop_by {
                    stage.stop(consumer, by);
                }
                let ending = stage.advance(consumer, now);
                reporter.report_input();
                self.timers.set(id, stage.deadline().or(self.stop_by));
                if let Some(ending) = ending {
                    let output = Arc::clone(stage.output());
                    consumer.close_worker();
                    consumer.notify_loop();
                    self.remove(id);
                    self.close_output(&output, ending, requests);
                }
            }
            Part::Sink(listener) => {
                if listener.advance(now) {
                    self.timers.set(id, listener.deadline());
                } else {
                    self.remove(id);
                }
            }
        }
    }

    fn has_local_input(&self, id: Owner) -> bool {
        let Some(Part::Input { consumer, .. }) = self.parts.get(&id) else { return false };
        let stream = consumer.subscriptions.stream;
        self.parts.values().any(|part| {
            matches!(part, Part::Output { producer, .. } if producer.subscriptions.stream == stream)
        })
    }

    fn remove(&mut self, id: Owner) {
        let Some(part) = self.parts.remove(&id) else { return };
        for owner in part.owners() {
            if self.dependents.get_mut(&owner).is_some_and(|it| it.remove(&id) && it.is_empty()) {
                self.dependents.remove(&owner);
            }
        }
        self.timers.set(id, None);
        if let (Some(_), Part::Output { producer, .. }) = (self.stop_by, &part) {
            let stream = producer.subscriptions.stream;
            let readers = self.parts.iter().filter(|(_, part)| {
                matches!(part, Part::Input { consumer, .. } if consumer.subscriptions.stream == stream)
            });
            self.ready.extend(readers.map(|(id, _)| *id));
        }
    }

    /// Closes the output of a stage that has ended, unless it is still in use.
    fn close_output(
        &self,
        output: &ProducerState,
        ending: Ending,
        requests: &mut VecDeque<Request>,
    ) {
        let is_stopping = self.stop_by.is_some();
        if ending == Ending::Interrupted && (is_stopping || output.has_ended()) {
            tracing::info!(
                stream = %output.subscriptions.stream,
                "a stage stopped before the sink had all its results; the next instance repeats them"
            );
            output.end();
            requests.push_back(Request::Withdraw(output.id));
        } else if is_stopping && !self.held_producers().contains(&output.id) {
            output.close_input();
        }
        output.notify_loop();
    }
}

/// The parts that the event loop has not seen yet.
#[derive(Debug, Default)]
pub(crate) struct NewParts {
    parts: Mutex<Vec<Part>>,
    has_parts: AtomicBool,
}

impl NewParts {
    pub(super) fn push(&self, part: Part) {
        let mut parts = lock(&self.parts);
        parts.push(part);
        self.has_parts.store(true, Ordering::Release);
    }

    #[inline]
    pub(crate) fn move_to(&self, corridors: &mut Corridors) {
        if self.has_parts.load(Ordering::Acquire) {
            let mut parts = lock(&self.parts);
            self.has_parts.store(false, Ordering::Relaxed);
            for part in parts.drain(..) {
                corridors.insert(part);
            }
        }
    }
}

/// A producer or consumer of a corridor.
#[derive(Debug)]
pub(super) enum Part {
    /// The producer of a source or stage.
    Output {
        producer: Arc<ProducerState>,
        reporter: Reporter,
    },
    /// The consumer of a stage.
    Input {
        consumer: Arc<ConsumerState>,
        reporter: Reporter,
        stage: Stage,
    },
    Sink(Box<Listener>),
}

impl Part {
    /// Returns the producer or consumer itself, and the one whose changes also concern it.
    fn owners(&self) -> [Owner; 2] {
        match self {
            Self::Output { producer, .. } => [Owner::Producer(producer.id); 2],
            Self::Input { consumer, stage, .. } => {
                [Owner::Consumer(consumer.id), Owner::Producer(stage.output().id)]
            }
            Self::Sink(listener) => listener.owners(),
        }
    }
}
