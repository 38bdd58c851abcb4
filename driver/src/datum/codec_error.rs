//! The error of the default encoding. postcard's own errors print only the names of their variants.

use std::convert::Infallible;

use mosaik_proto::limits::{NESTING, NESTING_STACK_BYTES};
use postcard::{DecodeError, DeserializerError, SerializerError, UnexpectedEnd};

use super::nesting;

/// Why a value could not be encoded or decoded with the default encoding of a [`Datum`](super::Datum).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CodecError {
    /// The value's `Serialize` has failed, or the value would be read as another one.
    #[error("the value cannot be encoded")]
    Unencodable,
    /// A sequence or a map did not state its length in advance.
    #[error("the length of a sequence or map is not known")]
    UnknownLength,
    /// The type needs a self-describing encoding, such as [`Cbor`](super::Cbor).
    #[error("the type needs a self-describing encoding")]
    NotSelfDescribing,
    /// The bytes end within the value.
    #[error("the bytes end within the value")]
    Truncated,
    /// The bytes are not the encoding of a value of this type.
    #[error("the bytes are not a value of this type")]
    Malformed,
    /// The value has more than [`NESTING`] levels, or they take more than [`NESTING_STACK_BYTES`].
    #[error(
        "the value is nested too deeply, limit {NESTING} levels (`limits::NESTING`) in \
         {NESTING_STACK_BYTES} bytes of stack"
    )]
    TooDeep,
}

impl CodecError {
    pub(super) fn of_encoding(error: SerializerError<Infallible, Infallible>) -> Self {
        match error {
            SerializerError::SeqLengthUnknown => Self::UnknownLength,
            _ => nesting::cause(Self::Unencodable),
        }
    }

    pub(super) fn of_decoding(error: DeserializerError<UnexpectedEnd, Infallible>) -> Self {
        match error {
            DeserializerError::Decode(DecodeError::Pop(_)) => Self::Truncated,
            DeserializerError::UnsupportedDeserAny
            | DeserializerError::UnsupportedDeserIdent
            | DeserializerError::UnsupportedDeserIgnoredAny => Self::NotSelfDescribing,
            _ => nesting::cause(Self::Malformed),
        }
    }
}
