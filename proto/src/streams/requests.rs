//! Requests of a host to streams, beside [`Event`](super::Event) and
//! [`Action`](super::Action): those two are closed, so that a driver can match all of them. A host
//! that never asks misses nothing that it was promised.

use alloc::string::String;

use super::{
    Action, Claim, Env, JobUpdate, StreamType, Streams,
    consumer::Consumer,
    frames::{Settle, Undecodable},
};
use crate::{
    core::Outbox,
    ids::{ConsumerId, ProducerId, StreamId, SubscriptionId},
    trace::Spans,
};

/// A request of the host.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Request {
    /// Tell when every consumer's node has all items before this number
    /// ([`Report::Arrived`](super::Report::Arrived), STR-24). A later request of the same producer takes the place of this one.
    Await {
        /// The producer.
        producer: ProducerId,
        /// The number behind the last item that matters, in order of the offers; it may not have been
        /// offered yet.
        upto: u64,
    },
    /// The application could not decode items that were delivered to it (STR-25).
    Undecodable {
        /// The consumer.
        consumer: ConsumerId,
        /// The subscription through which they came.
        subscription: SubscriptionId,
        /// The number of such items since the last request.
        items: u64,
        /// The number of the last such item.
        last: u64,
    },
    /// Follow the node's own producer as well, with this consumer (STR-26).
    FollowOwn(ConsumerId),
    /// Share the items with all consumers of this name, each item with one of them (STR-29). Comes before the consumer is
    /// opened; its window then counts items that it has not confirmed.
    Share {
        /// The consumer.
        consumer: ConsumerId,
        /// The name, of at most [`CREW_NAME`](crate::limits::CREW_NAME) bytes.
        crew: String,
    },
    /// The application has done items of [`Report::Jobs`](super::Report::Jobs), or will not (STR-31).
    Settle {
        /// The consumer.
        consumer: ConsumerId,
        /// The subscription through which the items came.
        subscription: SubscriptionId,
        /// The producer's incarnation.
        incarnation: u64,
        /// The number of times that the items had been handed out.
        deliveries: u32,
        /// The first item.
        first: u64,
        /// The last item.
        last: u64,
        /// True if they are done; false if somebody else is to do them.
        done: bool,
    },
    /// Track the jobs of a worker (STR-34). Comes before the consumer is opened. The host then has to handle
    /// [`Report::Recall`](super::Report::Recall) and [`Jobs::gated`](super::Jobs::gated).
    Track(ConsumerId),
    /// Start or release a job, or set its acknowledgement deadline.
    Job {
        /// The consumer.
        consumer: ConsumerId,
        /// The delivery.
        claim: Claim,
        /// The change.
        update: JobUpdate,
    },
    /// The application of a worker that released jobs asks for jobs again (STR-35).
    Resume {
        /// The consumer.
        consumer: ConsumerId,
        /// The subscription whose jobs were released.
        subscription: SubscriptionId,
    },
    /// Give up jobs after this many failed deliveries (STR-39). Comes after the producer is opened.
    LimitDeliveries {
        /// The producer.
        producer: ProducerId,
        /// The limit; 0 counts as 1.
        deliveries: u32,
    },
    /// Know a stream that is about to be consumed by its datum type, which others may have under another
    /// path (STR-22). Comes before the consumer is opened, if at all; forgotten with the last consumer.
    NameType {
        /// The stream.
        stream: StreamId,
        /// The type.
        of: StreamType,
    },
    /// Send spans of traces with items (TRC-02). Comes before these items are offered.
    Spans {
        /// The producer.
        producer: ProducerId,
        /// The spans, by the numbers of their items in order of the offers.
        spans: Spans,
    },
}

impl Streams {
    /// Does what a host asks for beside its events; a step like [`handle`](crate::Core::handle).
    pub fn request(&mut self, env: Env<'_>, request: Request, out: &mut Outbox<Action>) {
        match request {
            Request::Await { producer, upto } => {
                self.with_producer(env, producer, out, |producer, _| producer.wait_for(upto));
            }
            Request::Undecodable { consumer, subscription, items, last } => {
                self.with_consumer(env, consumer, out, |consumer, cx| {
                    consumer.on_undecodable(subscription, Undecodable { items, last }, cx);
                });
            }
            Request::FollowOwn(consumer) => {
                self.follows_own = true;
                self.with_consumer(env, consumer, out, Consumer::follow_own);
            }
            Request::Share { consumer, crew } => drop(self.shared.crews.insert(consumer, crew)),
            Request::Settle {
                consumer,
                subscription,
                incarnation,
                deliveries,
                first,
                last,
                done,
            } => {
                let word = Settle { done, deliveries, first, last };
                self.with_consumer(env, consumer, out, |consumer, cx| {
                    consumer.on_settled(subscription, incarnation, word, cx);
                });
            }
            Request::Track(consumer) => drop(self.shared.tracked.insert(consumer)),
            Request::Job { consumer, claim, update } => {
                self.with_consumer(env, consumer, out, |c, cx| c.update_job(claim, update, cx));
            }
            Request::Resume { consumer, subscription } => {
                self.with_consumer(env, consumer, out, |c, cx| c.resume(subscription, cx));
            }
            Request::LimitDeliveries { producer, deliveries } => {
                self.with_producer(env, producer, out, |p, _| p.max_deliveries = Some(deliveries));
            }
            Request::Spans { producer, spans } => {
                self.with_producer(env, producer, out, |producer, _| producer.spans.keep(0, spans));
            }
            Request::NameType { stream, of } => self.shared.types.learn(stream, of),
        }
        self.work_off_own(env, out);
    }
}
