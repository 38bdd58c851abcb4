//! Appends length-prefixed stream items and commands to a batch.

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
    /// Removes a partly written item when dropped, including when the encoder panics.
    struct Undo<'a>(&'a mut BytesMut, usize);
    impl Drop for Undo<'_> {
        fn drop(&mut self) {
            self.0.truncate(self.1);
        }
    }
    let start = batch.len();
    let undo = Undo(batch, start);
    let form = if long { item::LONG } else { item::SHORT };
    // Constant lengths let the compiler emit plain stores instead of calling `memcpy`.
    match long {
        true => undo.0.extend_from_slice(&[0; item::LONG]),
        false => undo.0.extend_from_slice(&[0; item::SHORT]),
    }
    encode(undo.0)?;
    let payload = undo.0.len() - start - form;
    check(&undo.0[start + form..])?;
    match item::short(payload).filter(|_| !long) {
        Some(short) => undo.0[start..start + item::SHORT].copy_from_slice(&short),
        None => {
            if !long {
                undo.0.extend_from_slice(&[0; item::LONG - item::SHORT]);
                let end = start + item::SHORT + payload;
                undo.0.copy_within(start + item::SHORT..end, start + item::LONG);
            }
            undo.0[start..start + item::LONG].copy_from_slice(&item::long(payload));
        }
    }
    std::mem::forget(undo);
    Ok(payload)
}
