//! Reports of streams to their host, beside [`Action`](super::Action), which is closed.

use alloc::collections::VecDeque;

use bytes::Bytes;

use super::{Claim, DeadJob, JobStatus, Streams};
use crate::{
    ids::{ConsumerId, PeerId, ProducerId, SubscriptionId},
    limits,
    trace::Spans,
};

/// A report to the host.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Report {
    /// Items for a worker, to be [settled](super::Request::Settle).
    Jobs(Jobs),
    /// The producer wants the jobs back that a tracked worker has not started. The host
    /// [releases](super::JobUpdate::Release) each of them (STR-35).
    Recall {
        /// The consumer.
        consumer: ConsumerId,
        /// The subscription through which the jobs came.
        subscription: SubscriptionId,
    },
    /// The status of a worker's job changed.
    Job {
        /// The consumer.
        consumer: ConsumerId,
        /// The delivery.
        claim: Claim,
        /// The new status.
        status: JobStatus,
    },
    /// A producer with a [delivery limit](super::Request::LimitDeliveries) gave up a job.
    DeadLetter(DeadJob),
    /// Every consumer's node has all items before this number.
    Arrived {
        /// The producer.
        producer: ProducerId,
        /// The number that the request named.
        upto: u64,
    },
    /// The application at the other end could not decode items that it got.
    Undecodable {
        /// The producer.
        producer: ProducerId,
        /// The subscription.
        subscription: SubscriptionId,
        /// The number of such items since the last report.
        items: u64,
        /// The number of the last such item.
        last: u64,
    },
    /// How a producer stands to its workers, whenever that changes.
    Work {
        /// The producer.
        producer: ProducerId,
        /// The numbers.
        work: Work,
    },
    /// The producer has closed, and the workers of a name went before they had confirmed all items. Told before the
    /// producer is finished (STR-33).
    Undone {
        /// The producer.
        producer: ProducerId,
        /// The number of items that nobody confirmed.
        items: u64,
    },
    /// The producer has closed, and a consumer whose link was lost did not come back for the rest
    /// (STR-28). Told before the producer is finished.
    Missed {
        /// The producer.
        producer: ProducerId,
        /// The consumer's peer.
        peer: PeerId,
        /// The first item that the consumer is not known to have.
        first: u64,
        /// The last item.
        last: u64,
    },
    /// Spans of traces for items that are about to be delivered (TRC-02).
    Spans {
        /// The consumer.
        consumer: ConsumerId,
        /// The subscription through which the items come.
        subscription: SubscriptionId,
        /// The spans, by the numbers of their items.
        spans: Spans,
    },
}

/// Items of a producer that workers have or had.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Work {
    /// Items that were handed out and not confirmed.
    pub unconfirmed: u64,
    /// How often an item was handed out again, in all.
    pub repeated: u64,
    /// True if the producer may be offered nothing more until workers confirm something.
    pub waits: bool,
}

/// Items that one worker of several has to do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Jobs {
    /// The consumer.
    pub consumer: ConsumerId,
    /// The subscription through which the items came.
    pub subscription: SubscriptionId,
    /// The producer's incarnation.
    pub incarnation: u64,
    /// The sequence number of the first item within it.
    pub first: u64,
    /// The number of items.
    pub items: u32,
    /// The number of times that they were handed out, this time included. From the second on, others had them before.
    pub deliveries: u32,
    /// True if the host must ask with [`JobUpdate::Start`](super::JobUpdate::Start) before it hands an item to the
    /// application. Only for [tracked](super::Request::Track) workers.
    pub gated: bool,
    /// The items, each with its length in front.
    pub data: Bytes,
}

impl Streams {
    /// The next report to the host, beside actions; to be asked for after each step.
    #[inline]
    pub fn report(&mut self) -> Option<Report> {
        let shared = &mut self.shared;
        // Most steps have none.
        if shared.reports.is_empty() && shared.jobs.is_empty() && shared.dead.is_empty() {
            return None;
        }
        // A dead letter reaches its sink before the `flush` that waited for it returns.
        let dead = shared.dead.pop_front().map(Report::DeadLetter);
        dead.or_else(|| shared.reports.pop()).or_else(|| shared.jobs.pop_front())
    }
}

/// Reports that the host has not taken yet.
#[derive(Debug, Default)]
pub(super) struct Reports(VecDeque<Report>);

impl Reports {
    pub(super) const fn new() -> Self {
        Self(VecDeque::new())
    }

    /// Adds a report; the oldest goes if a host never takes any.
    pub(super) fn push(&mut self, mut report: Report) {
        // Spans that arrive together make one report, so that they displace no other.
        if let Report::Spans { subscription, spans, .. } = &mut report
            && let Some(Report::Spans { subscription: last, spans: before, .. }) = self.0.back_mut()
            && subscription == last
            && before.len() < limits::SPANS_KEPT
        {
            return before.append(spans);
        }
        if self.0.len() >= limits::STREAM_REPORTS {
            self.0.pop_front();
        }
        self.0.push_back(report);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn pop(&mut self) -> Option<Report> {
        self.0.pop_front()
    }
}
