//! Refuses a value that would be read as another one (WIRE-10).
//!
//! serde writes the index of a variant among all variants, but reads it among those that are not
//! skipped, and CBOR writes `Some(None)` like `None`. Only a round trip shows what a type makes of
//! that. So the ordinary encoding fails at a variant that this thread has not written before, and at
//! each such `Some`, and [`encode`] takes over. Other values pay nothing.

use std::{
    cell::{Cell, RefCell},
    collections::HashSet,
};

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::Datum;

/// The type of an enum, and the name and the index of a variant.
type Variant = (&'static str, &'static str, u32);

thread_local! {
    /// The variants that are read as they are written.
    static PROVEN: RefCell<HashSet<Variant, FixedState>> = RefCell::default();
    /// Set while a value is traced.
    static TRACE: RefCell<Option<Trace>> = const { RefCell::new(None) };
    static INNER_NULLS: Cell<u64> = const { Cell::new(0) };
}

/// What a round trip must preserve. Bytes cannot be compared, because hash containers reorder them.
#[derive(Default)]
struct Trace {
    variants: Vec<Variant>,
    /// A variant that is written with an index that no enum has.
    replaced: Option<Variant>,
}

/// Returns the index to write, or `None` if the value needs a round trip first.
#[inline]
pub(super) fn on_variant(variant: Variant) -> Option<u32> {
    // Every write of a collection has such enums, which skip no variant.
    const TRUSTED: [&str; 3] = ["mosaik_proto::", "mosaik_collections::", "core::result::"];
    let path = variant.0.trim_start_matches('&');
    if TRUSTED.iter().any(|it| path.starts_with(it)) { Some(variant.2) } else { look_up(variant) }
}

fn look_up(variant: Variant) -> Option<u32> {
    let note = |trace: &mut Trace| {
        trace.variants.push(variant);
        if trace.replaced == Some(variant) { u32::MAX } else { variant.2 }
    };
    // A destructor of another thread-local may encode a value after these are gone.
    let Ok(traced) = TRACE.try_with(|trace| trace.borrow_mut().as_mut().map(note)) else {
        return Some(variant.2);
    };
    let is_proven = || PROVEN.try_with(|proven| proven.borrow().contains(&variant));
    traced.or_else(|| is_proven().unwrap_or(true).then_some(variant.2))
}

/// Counts a `Some` whose content is `null` in CBOR.
pub(super) fn on_inner_null() {
    INNER_NULLS.set(INNER_NULLS.get() + 1);
}

/// Runs `write`, and also returns true if what it has written needs a round trip first.
pub(super) fn watch_nulls<R>(write: impl FnOnce() -> R) -> (R, bool) {
    let before = INNER_NULLS.get();
    let result = write();
    (result, INNER_NULLS.get() != before && TRACE.with_borrow(Option::is_none))
}

/// Encodes a value for which `write` has failed. Fails unless it is read as it is written.
#[cold]
pub(super) fn encode<T: Datum<DecodeError = postcard::Error>>(
    value: &T,
    write: fn(&T) -> postcard::Result<Bytes>,
) -> postcard::Result<Bytes> {
    let marks = |value: &T| trace(None, &|| write(value));
    let read = |bytes: &[u8]| Ok(marks(&T::decode(bytes)?)?.1);
    let (bytes, written) = marks(value)?;
    if read(&bytes)? != written {
        return Err(postcard::Error::SerdeSerCustom);
    }
    let mut unproven = written.0.clone();
    unproven.dedup();
    unproven.retain(|variant| look_up(*variant).is_none());
    for variant in &unproven {
        // `serde(other)` stands for whatever index it was read from, so its own has no meaning.
        let (unknown, _) = trace(Some(*variant), &|| write(value))?;
        if read(&unknown) == Ok::<_, postcard::Error>(written.clone()) {
            return Err(postcard::Error::SerdeSerCustom);
        }
    }
    _ = PROVEN.try_with(|proven| proven.borrow_mut().extend(unproven));
    Ok(bytes)
}

/// The sorted variants of a value, and the number of its inner nulls.
type Marks = (Vec<Variant>, u64);

fn trace(
    replaced: Option<Variant>,
    write: &dyn Fn() -> postcard::Result<Bytes>,
) -> postcard::Result<(Bytes, Marks)> {
    /// Ends the trace, also if `write` panics.
    struct Restore(Option<Trace>);

    impl Drop for Restore {
        fn drop(&mut self) {
            TRACE.set(self.0.take());
        }
    }

    let _restore = Restore(TRACE.replace(Some(Trace { variants: Vec::new(), replaced })));
    let nulls = INNER_NULLS.get();
    let bytes = write()?;
    let mut variants = TRACE.take().unwrap_or_default().variants;
    variants.sort_unstable();
    Ok((bytes, (variants, INNER_NULLS.get() - nulls)))
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use serde::{Deserialize, Deserializer, Serialize};

    use crate::{Cbor, Datum};

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Order {
        #[serde(rename(serialize = "buy"))]
        Buy(u8),
        #[serde(skip_deserializing)]
        Draft(u8),
        Sell {
            cents: u8,
        },
        Cancel(u8, u8),
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum State {
        Open,
        #[serde(other)]
        Unknown,
    }

    /// Encodes twice, because the first value of a variant takes another path than later ones.
    fn is_written<T: Datum + PartialEq>(value: &T) -> bool {
        let mut batch = BytesMut::from(&b"before"[..]);
        let is_ok = value.encode_into(&mut batch).is_ok();
        assert_eq!(value.encode().ok().as_deref(), is_ok.then(|| &batch[6..]));
        assert!(!is_ok || T::decode(&batch[6..]).is_ok_and(|read| read == *value));
        is_ok
    }

    #[test]
    fn wire_10_a_variant_that_is_read_as_another_is_refused() {
        assert!(is_written(&("x".repeat(100), vec![Order::Buy(1)], State::Open)));
        for shifted in [Order::Draft(1), Order::Sell { cents: 1 }, Order::Cancel(1, 1)] {
            assert!(!is_written(&vec![Order::Buy(1), shifted]));
        }
        assert!(!is_written(&Ok::<_, ()>(Box::new(State::Unknown))));
        assert!(is_written(&Cbor((Order::Sell { cents: 1 }, State::Unknown))));
    }

    #[test]
    fn wire_10_an_inner_none_is_refused_unless_it_is_restored() {
        #[derive(PartialEq, Serialize, Deserialize)]
        struct Patch {
            #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "some")]
            name: Option<Option<u8>>,
        }

        fn some<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u8>>, D::Error> {
            Option::deserialize(from).map(Some)
        }

        assert!(is_written(&Cbor([None, Some(Some(1))])) && is_written(&Some(None::<u8>)));
        assert!(!is_written(&Cbor(Some(None::<u8>))) && !is_written(&Cbor((1, Cbor(Some(()))))));
        assert!(!is_written(&Cbor(Some(serde_json::Value::Null))));
        assert!(is_written(&Cbor(Patch { name: Some(None) })));
        assert!(postcard::to_stdvec(&Cbor(Some(()))).is_ok(), "other encodings are not checked");
    }

    #[test]
    fn wire_10_a_nested_cbor_of_any_size_decodes() {
        for len in [4_000, 4_093, 4_097, 100_000] {
            assert!(is_written(&Cbor((1, Cbor("x".repeat(len))))));
        }
    }
}
