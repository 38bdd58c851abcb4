//! The encoding of batches of items and commands, each with its length in front.

use bytes::BytesMut;
use mosaik_proto::streams::item;

/// Appends an item or command to a batch, with its length in the long form if `long`, else in the
/// form that fits. On failure the batch is as it was. Returns the bytes without the length.
#[inline(always)]
pub(crate) fn frame<E>(
    batch: &mut BytesMut,
    long: bool,
    encode: impl FnOnce(&mut BytesMut) -> Result<(), E>,
    check: impl FnOnce(&[u8]) -> Result<(), E>,
) -> Result<usize, E> {
    /// Cuts off a half-written item, also when the encoder panics.
    struct Undo<'a>(&'a mut BytesMut, usize);
    impl Drop for Undo<'_> {
        fn drop(&mut self) {
            self.0.truncate(self.1);
        }
    }
    let start = batch.len();
    let undo = Undo(batch, start);
    let form = if long { item::LONG } else { item::SHORT };
    // Lengths that the compiler knows become plain stores.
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
