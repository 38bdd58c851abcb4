//! A consumer that is the input of a corridor's stage: its items are jobs, and asking for one
//! completes the one before.

use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use mosaik_proto::{
    PeerId,
    streams::{Claim, Delivery, item},
};

use super::shared_state::ConsumerState;

/// The job that the application is processing, and its producer.
#[derive(Debug, Default)]
pub(super) struct CurrentJob(Option<(Claim, PeerId)>);

impl CurrentJob {
    /// Completes the current job, and polls for the next as a batch of one item.
    pub(super) fn poll_next(
        &mut self,
        state: &ConsumerState,
        cx: Option<&mut Context<'_>>,
    ) -> Poll<Option<Delivery>> {
        if let Some((claim, _)) = self.0.take() {
            state.job_queue().finish(claim, true);
            state.notify_loop();
        }
        let job = ready!(state.job_queue().next(cx, || state.notify_loop()));
        Poll::Ready(job.map(|(claim, peer, payload)| {
            self.0 = Some((claim, peer));
            let mut data = BytesMut::with_capacity(item::LONG + payload.len());
            item::append(&mut data, &payload);
            let Claim { subscription, number: first, .. } = claim;
            Delivery { consumer: state.id, subscription, first, items: 1, data: data.freeze() }
        }))
    }

    pub(super) fn sender(&self) -> Option<PeerId> {
        self.0.map(|(_, peer)| peer)
    }

    /// Returns the current job to its producer, because the consumer is dropped.
    pub(super) fn abandon(&mut self, state: &ConsumerState) {
        if let Some(((claim, _), stage)) = self.0.take().zip(state.stage()) {
            let jobs = state.job_queue();
            // COR-07: a failure costs the job its place in the order, which only a limit justifies.
            if stage.has_delivery_limit && !jobs.is_stopped() {
                jobs.settle(claim, false);
            } else {
                jobs.give_back(claim);
            }
            stage.finish(claim, false);
        }
    }
}
