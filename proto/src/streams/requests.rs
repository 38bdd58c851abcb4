//! Requests from a host about the producers and consumers that it has opened.

use core::time::Duration;

use super::{
    Claim, Endpoints, JobUpdate, Replay,
    consumer::Consumer,
    context::Cx,
    frames::{Settle, Undecodable},
};
use crate::{
    discovery::PeerEntryVersion,
    ids::{ConsumerId, ProducerId, SubscriptionId},
    time::Instant,
    trace::Spans,
};

/// A request from the host (the driver) to this core.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Request {
    /// Report when every consumer's node has received all items before this number
    /// ([`Report::Arrived`](super::Report::Arrived), STR-24). A later request for the same producer
    /// replaces this one.
    Await {
        /// The producer to flush.
        producer: ProducerId,
        /// The sequence number after the last awaited item, which may not have been offered yet.
        upto: u64,
    },
    /// The producer accepts no more items, and has accepted this many (STR-41). Send this as soon
    /// as it is known, even if some items have not been offered yet.
    Seal {
        /// The producer that is closing.
        producer: ProducerId,
        /// The number of items since the producer was opened.
        total: u64,
    },
    /// The application could not decode items that were delivered to it (STR-25).
    Undecodable {
        /// The consumer that received the items.
        consumer: ConsumerId,
        /// The subscription through which they came.
        subscription: SubscriptionId,
        /// The number of such items since the last request.
        items: u64,
        /// The number of the last such item.
        last: u64,
    },
    /// End a consumer's subscriptions to other nodes, and start no new ones, because its node is
    /// shutting down (STR-60).
    #[doc(hidden)]
    Unsubscribe(ConsumerId),
    /// Confirm or reject a range of jobs from [`Report::Jobs`](super::Report::Jobs) (STR-31).
    Settle {
        /// The worker that has the jobs.
        consumer: ConsumerId,
        /// The subscription through which the items came.
        subscription: SubscriptionId,
        /// The producer's incarnation.
        incarnation: u64,
        /// The delivery count that the jobs arrived with.
        deliveries: u32,
        /// The sequence number of the first job.
        first: u64,
        /// The sequence number of the last job.
        last: u64,
        /// True if the jobs are confirmed, false if they must be redelivered.
        done: bool,
    },
    /// Start or release a job, or set its acknowledgement deadline.
    Job {
        /// The worker that has the job.
        consumer: ConsumerId,
        /// The delivery of the job to update.
        claim: Claim,
        /// The update to apply.
        update: JobUpdate,
    },
    /// The application of a worker that released jobs asks for jobs again (STR-35).
    Resume {
        /// The worker that wants jobs again.
        consumer: ConsumerId,
        /// The subscription whose jobs were released.
        subscription: SubscriptionId,
    },
    /// Attach tracing spans to items (TRC-02). Send this before the items are offered.
    Spans {
        /// The producer of the items.
        producer: ProducerId,
        /// The spans, keyed by the position of their items among all offered items.
        spans: Spans,
    },
    /// The host has accepted this many items, including those that it has not offered yet (STR-48).
    /// A host with a send queue sends this after it opens the producer, and then once for each
    /// [`Report::CountAccepted`](super::Report::CountAccepted).
    Accepted {
        /// The producer of the items.
        producer: ProducerId,
        /// The number of items since the producer was opened.
        total: u64,
    },
    /// End a producer at once, and report none of its items as missed, because another producer
    /// will send them again (STR-52).
    #[doc(hidden)]
    Withdraw(ProducerId),
    /// Change where a consumer starts with the producers that it finds from now on.
    #[doc(hidden)]
    SetReplay {
        /// The consumer whose setting changes.
        consumer: ConsumerId,
        /// The new setting.
        replay: Replay,
    },
    /// The search for peers has begun or ended. New producers linger while it runs (STR-56).
    #[doc(hidden)]
    Searching(bool),
    /// The node will shut down within this time. Producers linger for at most half of it.
    #[doc(hidden)]
    LeaveWithin(Duration),
    /// The node's tags, tickets or location have changed (STR-55). A host with a send queue sends
    /// this after it opens the producer, and then for each change until it seals it.
    Credentials {
        /// The producer of the items.
        producer: ProducerId,
        /// The version of the node's record.
        version: PeerEntryVersion,
        /// The number of items that were accepted before that version.
        total: u64,
        /// When that number was read.
        at: Instant,
    },
    /// The application reached a milestone at this time (STR-54). Only a host that queues the
    /// application's calls needs to send this.
    #[doc(hidden)]
    Reached(Milestone, Instant),
}

/// A call of the application whose time decides where a consumer starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Milestone {
    /// It sent this producer's first item. Report this after the producer is opened.
    FirstItem(ProducerId),
    /// It added a ticket while the node had none. Report this after the record that has it.
    FirstTicket {
        /// True if the node's tickets have changed again since then.
        is_renewed: bool,
    },
}

impl Endpoints {
    pub(super) fn on_request(&mut self, request: Request, cx: &mut Cx<'_>) {
        match request {
            Request::Await { producer, upto } => {
                self.with_producer(producer, cx, |producer, _| producer.wait_for(upto));
            }
            Request::Seal { producer, total } => {
                self.with_producer(producer, cx, |producer, cx| producer.seal(total, cx));
            }
            Request::Undecodable { consumer, subscription, items, last } => {
                self.with_consumer(consumer, cx, |consumer, cx| {
                    consumer.on_undecodable(subscription, Undecodable { items, last }, cx);
                });
            }
            Request::Unsubscribe(id) => self.with_consumer(id, cx, Consumer::unsubscribe),
            Request::Settle {
                consumer,
                subscription,
                incarnation,
                deliveries,
                first,
                last,
                done,
            } => {
                let ack = Settle { done, deliveries, first, last };
                self.with_consumer(consumer, cx, |consumer, cx| {
                    consumer.on_settled(subscription, incarnation, ack, cx);
                });
            }
            Request::Job { consumer, claim, update } => {
                self.with_consumer(consumer, cx, |c, cx| c.update_job(claim, update, cx));
            }
            Request::Resume { consumer, subscription } => {
                self.with_consumer(consumer, cx, |c, cx| c.resume(subscription, cx));
            }
            Request::Spans { producer, spans } => {
                self.with_producer(producer, cx, |producer, _| producer.spans.keep(0, spans));
            }
            Request::Accepted { producer, total } => {
                self.with_producer(producer, cx, |producer, _| producer.on_accepted(total));
            }
            Request::Credentials { producer, version, total, at } => {
                self.with_producer(producer, cx, |p, cx| {
                    p.on_credentials_reported(version, total, at, cx)
                });
            }
            Request::Reached(Milestone::FirstItem(id), at) => {
                if let Some(producer) = self.producers.get_mut(&id) {
                    producer.on_first_item(at);
                }
            }
            Request::Reached(Milestone::FirstTicket { is_renewed }, at) => {
                cx.shared.records.on_first_ticket(at, is_renewed, cx.now());
            }
            Request::Withdraw(producer) => self.withdraw_producer(producer, cx),
            Request::SetReplay { consumer, replay } => {
                self.with_consumer(consumer, cx, |it, _| it.config.replay = replay);
            }
            Request::Searching(is_searching) => self.on_searching(is_searching, cx),
            Request::LeaveWithin(time) => self.on_leave_within(time, cx),
        }
    }
}
