//! The errors of corridors.

use mosaik_proto::{discovery::EntryError, ids::StreamId, tickets::Refusal};

/// The error returned when a corridor cannot be defined, or a stage cannot be opened. No producer or
/// consumer was created.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CorridorError {
    /// This node is not in the zone.
    #[error(
        "this node is not a member of the zone `{zone}`: {refusal}; add a valid ticket with \
         `network.discovery().add_ticket` and retry"
    )]
    Outside {
        /// The name of the zone.
        zone: String,
        /// The reason why this node's tickets do not satisfy the zone.
        refusal: Refusal,
    },
    /// This node produces the stream already, for a zone of this name with other validators.
    #[error(
        "the stream {stream} would leave the zone `{zone}`: this node already produces it for a \
         zone with the same name but different ticket validators; drop that producer, or use a \
         single definition of the zone"
    )]
    Leaves {
        /// The name of the zone.
        zone: String,
        /// The id of the conflicting stream.
        stream: StreamId,
    },
    /// A stage would write to a stream that it or an earlier stage reads.
    #[error(
        "a stage would feed itself: the stream `{stream}` comes both before and after it, so items \
         would loop and skip stages; give each stream a name of its own"
    )]
    #[non_exhaustive]
    FeedsItself {
        /// The name of the stream.
        stream: String,
    },
    /// This node has no room to advertise another stream in the zone.
    #[error(
        "the output of the stage cannot be advertised: {0}; produce fewer streams on this node"
    )]
    NotAdvertised(EntryError),
    /// The corridor has no stage.
    #[error("a corridor needs at least two streams: the input and the output of a stage")]
    TooShort,
    /// No stage of the corridor produces this stream.
    #[error("no stage of the corridor produces `{output}`; its stages produce {stages:?}")]
    #[non_exhaustive]
    NoSuchStage {
        /// The name that was asked for.
        output: String,
        /// The streams that the stages produce.
        stages: Vec<String>,
    },
}
