//! Events of producers and consumers, which come beside the items.

use mosaik_proto::{
    PeerId,
    streams::{DeadLetterReason, EndReason},
};

/// An event of the subscriptions of a producer or consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StreamEvent {
    /// Items can flow to or from this peer.
    Connected {
        /// The peer at the other end.
        peer: PeerId,
        /// The number of the first item to come, within the producer's incarnation. With
        /// [`Replay`](mosaik_proto::streams::Replay) it shows how far back the producer went.
        first: u64,
    },
    /// No more items flow, for now or for good.
    Disconnected {
        /// The peer at the other end.
        peer: PeerId,
        /// The reason.
        reason: EndReason,
    },
    /// This producer refused us, or did not answer; it is tried again later. The event comes when a
    /// producer is given up for the moment, not for each further try.
    Refused {
        /// The producer.
        peer: PeerId,
        /// The reason.
        reason: EndReason,
    },
    /// Items of this producer, or for this consumer, were missed: they had left the producer's tail
    /// before they could be sent. Numbered within the producer's incarnation.
    Gap {
        /// The peer at the other end.
        peer: PeerId,
        /// The first item that is missing.
        first: u64,
        /// The last item that is missing.
        last: u64,
    },
    /// The application of the consumer could not decode items: it has another version of the type than the
    /// producer's program, or the type has no encoding that can be read back.
    Undecodable {
        /// The peer at the other end.
        peer: PeerId,
        /// Number of items since the last such event.
        items: u64,
        /// The last of these items, numbered within the producer's incarnation.
        last: u64,
    },
    /// Our producer has ended, and all workers of a [shared](super::consumer::Builder::shared) stream went before they had
    /// confirmed its last items.
    Undone {
        /// The number of items that nobody confirmed.
        items: u64,
    },
    /// Our worker did not confirm a job within its [ack timeout](super::worker::Builder::with_ack_timeout). The job was
    /// returned to the producer.
    AckTimeout {
        /// The producer.
        peer: PeerId,
        /// The number of the job within the producer's incarnation.
        number: u64,
    },
    /// Our producer gave up a job at its [delivery limit](super::producer::Builder::with_max_deliveries).
    DeadLetter {
        /// The number of the job within the producer's incarnation.
        number: u64,
        /// How its last delivery ended.
        reason: DeadLetterReason,
    },
    /// This producer started anew: its numbering began again, and items that the old one had not
    /// sent are lost.
    Restarted(PeerId),
}
