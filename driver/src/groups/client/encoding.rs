//! Encodes a command into a batch.

use bytes::BytesMut;
use mosaik_proto::limits;

use crate::{datum::Datum, sync::framing::frame, telemetry::trace::Tracer};

pub(crate) enum Unsendable<D: Datum> {
    Encoding(D::EncodeError),
    Decoding(D::DecodeError),
    TooLarge(usize),
}

/// Appends a command to a batch. Fails if it is too large or does not decode again.
pub(crate) fn write<D: Datum>(
    command: &D,
    batch: &mut BytesMut,
    long: bool,
    tracer: &Tracer,
) -> Result<usize, Unsendable<D>> {
    let encode = |batch: &mut BytesMut| command.encode_into(batch).map_err(Unsendable::Encoding);
    frame(batch, long, encode, |bytes| {
        if bytes.len() > limits::COMMAND_BYTES {
            return Err(Unsendable::TooLarge(bytes.len()));
        }
        // A committed command that cannot be decoded would stop every member permanently.
        D::decode(bytes).map(drop).map_err(Unsendable::Decoding)
    })
    .inspect(|_| tracer.accepted())
}
