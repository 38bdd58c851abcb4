//! The inputs that a stage has taken and not confirmed yet.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use mosaik_proto::{PeerId, streams::Claim};

use crate::{streams::producer::shared_state::ProducerState, sync::watch::lock};

/// The unconfirmed inputs of a stage, shared by its handle and the event loop.
#[derive(Debug)]
pub(crate) struct StageInputs {
    pub(super) output: Arc<ProducerState>,
    pub(super) state: Mutex<State>,
    pub(crate) has_delivery_limit: bool,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// The inputs that the application is processing.
    pub(super) running: Vec<Input>,
    /// The processed inputs, each with the number of outputs that must be delivered first.
    pub(super) processed: VecDeque<(Input, u64)>,
    /// True once the application has closed or dropped the input.
    pub(super) is_closed: bool,
    pub(super) is_dropped: bool,
}

impl StageInputs {
    pub(super) fn new(output: Arc<ProducerState>, has_delivery_limit: bool) -> Self {
        Self { output, state: Mutex::default(), has_delivery_limit }
    }

    /// Records that the application takes an input. Returns `false` if it has processed that input
    /// already, before the connection was lost.
    pub(crate) fn start(&self, claim: Claim, peer: PeerId) -> bool {
        let mut state = lock(&self.state);
        let input = Input { claim, peer };
        if claim.deliveries > 1
            && let Some((earlier, _)) =
                state.processed.iter_mut().find(|(it, _)| it.id() == input.id())
        {
            *earlier = input;
            return false;
        }
        state.running.push(input);
        true
    }

    /// Records that the application is done with an input. Returns `true` if the stage will confirm
    /// it, and `false` if the caller must return it.
    pub(crate) fn finish(&self, claim: Claim, is_processed: bool) -> bool {
        let mut state = lock(&self.state);
        let at = state.running.iter().position(|input| input.claim == claim);
        let input = state.running.swap_remove(at.expect("each input is started and finished once"));
        // A closed output may have refused the result.
        let confirms = is_processed && !self.output.has_ended();
        if confirms {
            state.processed.push_back((input, self.output.accepted()));
        }
        confirms
    }

    pub(crate) fn on_handle_closed(&self) {
        lock(&self.state).is_closed = true;
    }

    pub(crate) fn on_handle_dropped(&self) {
        self.on_handle_closed();
        lock(&self.state).is_dropped = true;
    }
}

/// One delivery of an input.
#[derive(Clone, Copy, Debug)]
pub(super) struct Input {
    pub(super) claim: Claim,
    peer: PeerId,
}

impl Input {
    /// Identifies the item in all its deliveries. After a long outage, the subscription is a new one.
    const fn id(&self) -> (u64, u64, PeerId) {
        (self.claim.number, self.claim.incarnation, self.peer)
    }
}
