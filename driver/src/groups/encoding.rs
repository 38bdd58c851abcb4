//! The encoding of a command into a batch.

use bytes::BytesMut;
use mosaik_proto::limits;

use crate::{datum::Datum, sync::framing::frame, trace::Tracer};

pub(super) enum Unsendable<D: Datum> {
    Encoding(D::EncodeError),
    Decoding(D::DecodeError),
    TooLarge(usize),
}

/// Appends a command to a batch, if all members can read it.
pub(super) fn write<D: Datum>(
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
        // A command that does not decode would fence every member, for ever.
        D::decode(bytes).map(drop).map_err(Unsendable::Decoding)
    })
    .inspect(|_| tracer.accepted())
}
