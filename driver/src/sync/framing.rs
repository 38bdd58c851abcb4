//! Appends length-prefixed stream items and commands to a batch.

use std::mem::DropGuard;

use bytes::BytesMut;
use mosaik_proto::streams::item;

/// Appends a length-prefixed item or command to a batch, and returns the payload's length. The
/// prefix is long if `long` is set or the payload needs it. On failure the batch is unchanged.
#[inline(always)]
pub(crate) fn frame<E>(
    batch: &mut BytesMut,
    long: bool,
    encode: impl FnOnce(&mut BytesMut) -> Result<(), E>,
    check: impl FnOnce(&[u8]) -> Result<(), E>,
) -> Result<usize, E> {
    let start = batch.len();
    // Removes a partly written item, including when the encoder panics.
    let mut batch = DropGuard::new(batch, |batch| batch.truncate(start));
    let form = if long { item::LONG } else { item::SHORT };
    // Constant lengths let the compiler emit plain stores instead of calling `memcpy`.
    match long {
        true => batch.extend_from_slice(&[0; item::LONG]),
        false => batch.extend_from_slice(&[0; item::SHORT]),
    }
    encode(&mut batch)?;
    let payload = batch.len() - start - form;
    check(&batch[start + form..])?;
    match item::short(payload).filter(|_| !long) {
        Some(short) => batch[start..start + item::SHORT].copy_from_slice(&short),
        None => {
            if !long {
                batch.extend_from_slice(&[0; item::LONG - item::SHORT]);
                let end = start + item::SHORT + payload;
                batch.copy_within(start + item::SHORT..end, start + item::LONG);
            }
            batch[start..start + item::LONG].copy_from_slice(&item::long(payload));
        }
    }
    DropGuard::dismiss(batch);
    Ok(payload)
}
