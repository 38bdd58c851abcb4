//! Errors of producers.

use mosaik_proto::limits;

use crate::datum::Datum;

/// The error returned when a producer does not accept an item. Nothing was sent, and the error
/// contains the item.
#[derive(Clone, derive_more::Debug, thiserror::Error)]
pub enum Error<D: Datum> {
    /// The producer is closed: its network has shut down, or this handle was closed.
    #[debug("Closed")]
    #[error("the producer is closed")]
    Closed(Option<D>),
    /// The buffer is full. Try again, or use [`Producer::send`](crate::streams::producer::Producer::send), which waits.
    #[debug("Full")]
    #[error("the producer's buffer is full; try again")]
    Full(D),
    /// The producer is offline: its `online_when` condition is not met. Try again later.
    #[debug("Offline")]
    #[error(
        "the producer is offline because its `online_when` condition is not met; retry later, or use \
         `send`, which waits"
    )]
    Offline(D),
    /// The item could not be encoded, or its encoding cannot be decoded.
    #[debug("Encoding({_1:?})")]
    #[error("the item could not be encoded: {1}{advice}", advice = .0.encoding_advice())]
    Encoding(D, D::EncodeError),
    /// The encoded item has this many bytes, which exceeds [`limits::ITEM_BYTES`].
    #[debug("TooLarge({_1})")]
    #[error("the item's size of {1} bytes exceeds the limit of {max} bytes", max = limits::ITEM_BYTES)]
    TooLarge(D, usize),
}

impl<D: Datum> Error<D> {
    /// Returns the item that was not sent, if there is one.
    pub fn into_inner(self) -> Option<D> {
        match self {
            Self::Closed(item) => item,
            Self::Full(item)
            | Self::Offline(item)
            | Self::Encoding(item, _)
            | Self::TooLarge(item, _) => Some(item),
        }
    }
}

/// Encoding errors have no equality, so two of them never count as equal.
impl<D: Datum + PartialEq> PartialEq for Error<D> {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Closed(a), Self::Closed(b)) => a == b,
            (Self::Full(a), Self::Full(b)) | (Self::Offline(a), Self::Offline(b)) => a == b,
            (Self::TooLarge(a, n), Self::TooLarge(b, m)) => a == b && n == m,
            _ => false,
        }
    }
}
