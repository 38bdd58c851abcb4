//! The error of the default encoding. postcard's own errors print only the names of their variants.

use std::convert::Infallible;

use postcard::{DecodeError, DeserializerError, SerializerError, UnexpectedEnd};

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
}

impl CodecError {
    pub(super) fn of_encoding(error: SerializerError<Infallible, Infallible>) -> Self {
        match error {
            SerializerError::SeqLengthUnknown => Self::UnknownLength,
            _ => Self::Unencodable,
        }
    }

    pub(super) fn of_decoding(error: DeserializerError<UnexpectedEnd, Infallible>) -> Self {
        match error {
            DeserializerError::Decode(DecodeError::Pop(_)) => Self::Truncated,
            DeserializerError::UnsupportedDeserAny
            | DeserializerError::UnsupportedDeserIdent
            | DeserializerError::UnsupportedDeserIgnoredAny => Self::NotSelfDescribing,
            _ => Self::Malformed,
        }
    }
}
