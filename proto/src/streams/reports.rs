//! Reports from the streams core to its host.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{Claim, DeadJob, JobStatus, Output};
use crate::{
    core::Outbox,
    ids::{ConsumerId, PeerId, ProducerId, SubscriptionId},
    limits,
    trace::Spans,
};

/// A report from this core to its host (the driver).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// A batch of jobs for a worker, which the host must [confirm or
    /// reject](super::Request::Settle).
    Jobs(Jobs),
    /// The producer wants the jobs back that a worker has not started. The host
    /// [releases](super::JobUpdate::Release) each of them (STR-35).
    Recall {
        /// The worker whose jobs are recalled.
        consumer: ConsumerId,
        /// The subscription through which the jobs came.
        subscription: SubscriptionId,
    },
    /// The smallest window of a consumer changed, because the memory budget is short or has room
    /// again. The host reports [`Input::Consumed`](super::Input::Consumed) at least after each
    /// quarter of it (WIN-05).
    Window {
        /// The consumer whose window changed.
        consumer: ConsumerId,
        /// The window in bytes, at most the configured one.
        bytes: u64,
    },
    /// The status of a worker's job changed.
    Job {
        /// The worker that has the job.
        consumer: ConsumerId,
        /// Identifies the delivery attempt that this report concerns.
        claim: Claim,
        /// The new status.
        status: JobStatus,
    },
    /// A producer with a [delivery limit](super::ProducerConfig::max_deliveries) gave up a job.
    DeadLetter(DeadJob),
    /// A flush has completed: every consumer's node has received all items before `upto`.
    Arrived {
        /// The producer of the items.
        producer: ProducerId,
        /// The sequence number from the `Await` request.
        upto: u64,
    },
    /// A consumer's application could not decode items that it received.
    Undecodable {
        /// The producer of the items.
        producer: ProducerId,
        /// The subscription of the consumer that could not decode them.
        subscription: SubscriptionId,
        /// The number of such items since the last report.
        items: u64,
        /// The number of the last such item.
        last: u64,
    },
    /// A producer's counts of unconfirmed and redelivered jobs changed.
    Work {
        /// The producer of the jobs.
        producer: ProducerId,
        /// The new counts.
        work: Work,
    },
    /// A consumer group left before confirming all items, and was evicted (STR-46) or its producer
    /// has closed (STR-33). Reported before the producer finishes.
    Undone {
        /// The producer of the items.
        producer: ProducerId,
        /// The number of unconfirmed items.
        items: u64,
    },
    /// The producer has given up items that a consumer has not acknowledged (STR-13, STR-28,
    /// STR-66). Reported before the producer finishes.
    Missed {
        /// The producer of the items.
        producer: ProducerId,
        /// The consumer's peer.
        peer: PeerId,
        /// The first item that the consumer is not known to have.
        first: u64,
        /// The sequence number of the last missed item.
        last: u64,
    },
    /// The producer's next [gap](super::Change::Gap), in the same step, includes items that it has
    /// reported before, because their consumer had not learned of them (STR-09).
    GapRepeated {
        /// The producer of the items.
        producer: ProducerId,
        /// The number of items that were reported before.
        items: u64,
    },
    /// A consumer will not get these items: its producer ended before it sent them (STR-41), or
    /// they were evicted before any worker of its consumer group was assigned them (STR-44).
    Gap {
        /// The consumer that misses the items.
        consumer: ConsumerId,
        /// The subscription through which they would have come.
        subscription: SubscriptionId,
        /// The producer's peer.
        peer: PeerId,
        /// The first missing sequence number.
        first: u64,
        /// The last missing sequence number.
        last: u64,
    },
    /// A consumer has lost a producer and cannot tell how many items it misses (STR-42).
    UnknownGap {
        /// The consumer that may miss items.
        consumer: ConsumerId,
        /// The producer's peer.
        peer: PeerId,
    },
    /// Withdraws an [`UnknownGap`](Self::UnknownGap). Any items that are missing are reported as an
    /// exact gap in the same step.
    GapResolved {
        /// The consumer that reported the unknown gap.
        consumer: ConsumerId,
    },
    /// A consumer with a [preference](super::ConsumerConfig::preference) has replaced one producer with another
    /// (PREF-10).
    Switched {
        /// The consumer that has switched.
        consumer: ConsumerId,
        /// The producer that failed, left or was outranked.
        from: PeerId,
        /// The producer that has taken its place.
        to: PeerId,
    },
    /// A consumer has given up a producer. The subscription's id is not used again.
    #[doc(hidden)]
    Unsubscribed {
        /// The consumer that had the subscription.
        consumer: ConsumerId,
        /// The subscription that has ended for good.
        subscription: SubscriptionId,
    },
    /// The tracing spans of items that are about to be delivered (TRC-02).
    Spans {
        /// The consumer that receives the items.
        consumer: ConsumerId,
        /// The subscription through which the items come.
        subscription: SubscriptionId,
        /// The spans, by the numbers of their items.
        spans: Spans,
    },
    /// A peer has gained or lost access. The host responds with
    /// [`Request::Accepted`](super::Request::Accepted) before it offers further items.
    CountAccepted {
        /// The producer that has checked the peer.
        producer: ProducerId,
    },
    /// Whether a producer with items has to stay advertised after its last handle is gone (STR-56).
    /// Only for a host that sends [`Request::Credentials`](super::Request::Credentials).
    Linger {
        /// The producer, which may still be open.
        producer: ProducerId,
        /// True while it expects further subscribers.
        lingers: bool,
    },
}

/// A producer's counts of unconfirmed and redelivered jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Work {
    /// The number of items that are assigned to workers and not yet confirmed.
    pub unconfirmed: u64,
    /// The total number of redeliveries.
    pub repeated: u64,
    /// True if the producer accepts no more items until workers confirm some jobs.
    pub waits: bool,
}

/// A batch of jobs assigned to one worker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Jobs {
    /// The worker that receives the jobs.
    pub consumer: ConsumerId,
    /// The subscription through which the items came.
    pub subscription: SubscriptionId,
    /// The producer's incarnation.
    pub incarnation: u64,
    /// The sequence number of the first item within it.
    pub first: u64,
    /// The number of items.
    pub items: u32,
    /// The delivery count, including this delivery. More than one means a redelivery.
    pub deliveries: u32,
    /// True if the host must ask with [`JobUpdate::Start`](super::JobUpdate::Start) before it hands an item to the
    /// application.
    pub gated: bool,
    /// The length-prefixed items.
    pub data: Bytes,
}

/// The reports of the current step. They are output together at its end, in the order of the fields.
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// A dead letter reaches its sink before the `flush` that waited for it returns.
    pub(super) dead: Vec<DeadJob>,
    general: Vec<Report>,
    /// Reports about jobs, gaps and window sizes.
    pub(super) jobs: Vec<Report>,
}

impl Reports {
    pub(super) fn push(&mut self, mut report: Report) {
        // Spans that arrive together make one report.
        if let Report::Spans { subscription, spans, .. } = &mut report
            && let Some(Report::Spans { subscription: last, spans: before, .. }) =
                self.general.last_mut()
            && subscription == last
            && before.len() < limits::SPANS_KEPT
        {
            return before.append(spans);
        }
        self.general.push(report);
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.dead.is_empty() && self.general.is_empty() && self.jobs.is_empty()
    }

    /// Moves the reports to `out`, in which the outputs of this step begin at `start`.
    pub(super) fn flush(&mut self, start: usize, out: &mut Outbox<Output>) {
        // Spans precede their items, and reports about a producer precede its end.
        let follows = |output: &Output| matches!(output, Output::Deliver(_) | Output::Finished(_));
        let at = out.iter().skip(start).position(follows).map_or(out.len(), |at| start + at);
        let dead = self.dead.drain(..).map(Report::DeadLetter);
        let all = dead.chain(self.general.drain(..)).chain(self.jobs.drain(..));
        out.insert(at, all.map(Output::Report));
    }
}
