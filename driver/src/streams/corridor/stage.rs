//! A stage of a corridor: it confirms an input once the outputs before it are delivered (COR-02).

use std::{any::Any, sync::Arc};

use mosaik_proto::{
    limits,
    time::{Instant, earliest},
};

use super::stage_inputs::{Input, StageInputs};
use crate::{
    streams::{consumer::shared_state::ConsumerState, producer::shared_state::ProducerState},
    sync::watch::lock,
};

/// The inputs that a stage may have from one producer. They stay unconfirmed until the sink has
/// their results, so this bounds the rate per round trip, and the repeats after a crash.
pub(super) const WINDOW: u64 = 256;
/// The inputs that share one flush while the stage is busy.
const FLUSH_BATCH: usize = 16;

/// How the application says that it has processed an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Completion {
    /// It asks for the next one. It may send further results until it drops the handle.
    Implicit,
    /// It confirms the job.
    Explicit,
}

/// The event loop's part of a stage.
#[derive(Debug)]
pub(super) struct Stage {
    inputs: Arc<StageInputs>,
    completion: Completion,
    /// A handle that keeps the output open until the last input is confirmed or returned.
    _output: Box<dyn Any + Send>,
    /// The number of outputs that are known to be delivered.
    delivered: u64,
    /// When the stage returns its unconfirmed inputs; `None` while it takes new ones.
    stop_by: Option<Instant>,
}

impl Stage {
    pub(super) const fn new(
        inputs: Arc<StageInputs>,
        completion: Completion,
        output: Box<dyn Any + Send>,
    ) -> Self {
        Self { inputs, completion, _output: output, delivered: 0, stop_by: None }
    }

    pub(super) fn output(&self) -> &Arc<ProducerState> {
        &self.inputs.output
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.stop_by
    }

    /// COR-03: takes no new inputs, and gives the others until `by`.
    pub(super) fn stop(&mut self, input: &ConsumerState, by: Instant) {
        if self.stop_by.is_none() {
            input.job_queue().stop();
            input.notify_loop();
        }
        self.stop_by = earliest([self.stop_by, Some(by)]);
    }

    /// Confirms the inputs whose outputs are delivered. Returns how the stage has ended, if it has.
    pub(super) fn advance(&mut self, input: &ConsumerState, now: Instant) -> Option<Ending> {
        let inputs = Arc::clone(&self.inputs);
        if self.stop_by.is_none() && lock(&inputs.state).is_closed {
            self.stop(input, now + limits::DELIVERY);
        }
        self.confirm_delivered(input);

        let is_overdue = self.stop_by? <= now;
        let mut state = lock(&inputs.state);
        let is_idle = state.running.is_empty() && state.processed.is_empty();
        let may_send = self.completion == Completion::Implicit && !state.is_dropped;
        if !is_overdue && (!is_idle || may_send) {
            return None;
        }
        for (Input { claim, .. }, _) in state.processed.drain(..) {
            input.job_queue().give_back(claim);
        }
        Some(if is_idle { Ending::Drained } else { Ending::Interrupted })
    }

    fn confirm_delivered(&mut self, input: &ConsumerState) {
        let output = &self.inputs.output;
        self.delivered = self.delivered.max(output.receipts.delivered());
        let mut state = lock(&self.inputs.state);
        let count = state.processed.partition_point(|(_, outputs)| *outputs <= self.delivered);
        let confirmed: Vec<_> = state.processed.drain(..count).collect();
        let batch = if self.stop_by.is_some() { 1 } else { FLUSH_BATCH };
        let awaited = state.processed.iter().take(batch).next_back().map(|(_, outputs)| *outputs);
        drop(state);

        for (Input { claim, .. }, _) in confirmed {
            input.job_queue().settle(claim, true);
            input.notify_loop();
        }
        if awaited.is_some_and(|outputs| output.receipts.expect(outputs)) {
            output.notify_loop();
        }
    }
}

/// How a stage has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// Every input that it has processed is confirmed.
    Drained,
    /// It has returned inputs whose results may be waiting in its output.
    Interrupted,
}
