//! The layouts that the two ends of an RPC channel have declared for their functions (FUN-25).

use alloc::{boxed::Box, sync::Arc, vec::Vec};

use super::frames::{LAYOUTS, Violation};
use crate::{
    ids::{Digest, FunctionId},
    limits,
    schema::layouts::Layouts,
    support::sorted::SortedMap,
    wire::header,
};

/// The bytes that a declaration counts in addition to its layouts.
const OVERHEAD: usize = 256;

/// The latest declaration of each function, in both directions.
#[derive(Debug, Default)]
pub(super) struct Declarations {
    /// Mirrors the peer's `received`, because both see the same frames in the same order.
    sent: Table<Digest>,
    received: Table<Declared>,
}

impl Declarations {
    /// Returns the whole `LAYOUTS` frame to write next, unless the peer has these layouts.
    pub(super) fn declare(&mut self, function: FunctionId, ours: &Layouts) -> Option<Vec<u8>> {
        let known = self.sent.by_function.get(&function);
        if known.map_or(ours.encoded.is_empty(), |digest| *digest == ours.digest) {
            return None;
        }
        self.sent.insert(function, ours.encoded.len(), ours.digest);
        let head = header(LAYOUTS, (function.len() + ours.encoded.len()) as u32);
        Some([&head[..], &function.as_bytes()[..], &ours.encoded[..]].concat())
    }

    pub(super) fn on_frame(&mut self, payload: &[u8]) -> Result<(), Violation> {
        let (function, encoded) = payload.split_first_chunk().ok_or(Violation)?;
        let declared = Declared { encoded: encoded.into(), compared: None, difference: None };
        self.received.insert(FunctionId::from_bytes(*function), encoded.len(), declared);
        Ok(())
    }

    /// Compares the peer's layouts of a function with ours, or repeats the last verdict.
    pub(super) fn difference(&mut self, function: &FunctionId, ours: &Layouts) -> Option<Arc<str>> {
        let theirs = self.received.by_function.get_mut(function)?;
        if theirs.compared.replace(ours.digest) != Some(ours.digest) {
            theirs.difference = ours.difference(&theirs.encoded);
        }
        theirs.difference.clone()
    }
}

#[derive(Debug)]
struct Declared {
    encoded: Box<[u8]>,
    /// The digest of the layouts that `difference` is about.
    compared: Option<Digest>,
    difference: Option<Arc<str>>,
}

/// A table that starts afresh when its declarations exceed [`limits::LAYOUTS_HELD`].
#[derive(Debug)]
struct Table<V> {
    by_function: SortedMap<FunctionId, V>,
    bytes: usize,
}

impl<V> Default for Table<V> {
    fn default() -> Self {
        Self { by_function: SortedMap::new(), bytes: 0 }
    }
}

impl<V> Table<V> {
    fn insert(&mut self, function: FunctionId, bytes: usize, value: V) {
        if self.bytes + bytes + OVERHEAD > limits::LAYOUTS_HELD {
            *self = Self::default();
        }
        self.bytes += bytes + OVERHEAD;
        self.by_function.insert(function, value);
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::String;

    use super::*;
    use crate::schema::{Schema, Shape, layout::Layout};

    fn layouts(number: &str) -> Layouts {
        let mut schema = Schema::default();
        schema.insert("request".into(), Shape::Other(number.into()));
        Layouts::new(String::new(), &[&Layout::new(schema)])
    }

    #[test]
    fn fun_25_layouts_are_declared_once_and_again_after_both_ends_have_dropped_them() {
        let (mut caller, mut handler) = (Declarations::default(), Declarations::default());
        let (signed, unsigned) = (layouts("i64"), layouts("u64"));
        let most = limits::LAYOUTS_HELD / OVERHEAD;
        for number in (0..2 * most).chain([0]) {
            let function = Digest::hash(&number.to_le_bytes());
            let frame = caller.declare(function, &signed).expect("the handler lacks them");
            assert_eq!(handler.on_frame(&frame[header(LAYOUTS, 0).len()..]), Ok(()));
            assert_eq!(caller.declare(function, &signed), None);
            assert_eq!(handler.difference(&function, &signed), None);
            assert!(handler.difference(&function, &unsigned).is_some(), "a replaced handler");
            assert_eq!(caller.sent.by_function.len(), handler.received.by_function.len());
            assert!(handler.received.by_function.len() <= most);
        }
    }

    #[test]
    fn fun_25_unknown_layouts_replace_known_ones_and_are_not_refused() {
        let (mut caller, mut handler) = (Declarations::default(), Declarations::default());
        let (function, unknown) = (Digest::zero(), Layouts::new(String::new(), &[]));
        assert_eq!(caller.declare(function, &unknown), None);
        assert!(caller.declare(function, &layouts("i64")).is_some());
        assert!(caller.declare(function, &unknown).is_some());
        assert_eq!(handler.on_frame(&[0; 31]), Err(Violation));
        for payload in [&[0; 32][..], &[&[0; 32][..], &[0xff; 9]].concat()] {
            assert_eq!(handler.on_frame(payload), Ok(()));
            assert_eq!(handler.difference(&function, &layouts("u64")), None);
        }
    }
}
