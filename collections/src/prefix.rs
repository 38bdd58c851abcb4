//! The keys of a map that begin with the same elements of a tuple (COL-57).

use std::{
    cmp::Ordering,
    ops::{Bound, RangeBounds},
};

use mosaik_driver::Datum;
use mosaik_proto::collections::Blob;

use crate::OrderedKey;

/// A range of encoded keys.
pub type Bounds = (Bound<Blob>, Bound<Blob>);

/// The range that contains no key.
pub(crate) const NONE: Bounds = (Bound::Unbounded, Bound::Excluded(Blob::new()));

/// A tuple of up to four elements that begins with `P`, for [`Map::prefix`](crate::Map::prefix).
///
/// `P` is the first element, or a shorter tuple of the first ones.
#[diagnostic::on_unimplemented(
    message = "`{P}` is not a prefix of the key `{Self}`",
    note = "a prefix is the first element of a tuple, or a tuple of its first two or three"
)]
pub trait HasPrefix<P> {
    /// The element after the prefix.
    type Next: OrderedKey;

    /// Compares the first elements with a prefix, and returns the next one.
    #[doc(hidden)]
    fn split(&self, prefix: &P) -> (Ordering, &Self::Next);
}

macro_rules! has_prefix {
    ($(($($all:ident)*) $prefix:ty, $next:ident: |$key:pat_param, $given:pat_param| $split:expr;)*) => {$(
        impl<$($all: OrderedKey),*> HasPrefix<$prefix> for ($($all,)*) {
            type Next = $next;

            fn split(&self, $given: &$prefix) -> (Ordering, &$next) {
                let $key = self;
                $split
            }
        }
    )*};
}

has_prefix! {
    (A B) A, B: |(a, b), x| (a.cmp(x), b);
    (A B C) A, B: |(a, b, _), x| (a.cmp(x), b);
    (A B C) (A, B), C: |(a, b, c), (x, y)| ((a, b).cmp(&(x, y)), c);
    (A B C D) A, B: |(a, b, ..), x| (a.cmp(x), b);
    (A B C D) (A, B), C: |(a, b, c, _), (x, y)| ((a, b).cmp(&(x, y)), c);
    (A B C D) (A, B, C), D: |(a, b, c, d), (x, y, z)| ((a, b, c).cmp(&(x, y, z)), d);
}

/// Says whether a key sorts before, among or after those with this prefix and a next element in `range`.
pub(crate) fn place<K: HasPrefix<P>, P>(
    key: &K,
    prefix: &P,
    range: &impl RangeBounds<K::Next>,
) -> Ordering {
    let (order, next) = key.split(prefix);
    order.then_with(|| match range.start_bound() {
        _ if range.contains(next) => Ordering::Equal,
        Bound::Included(start) if next < start => Ordering::Less,
        Bound::Excluded(start) if next <= start => Ordering::Less,
        _ => Ordering::Greater,
    })
}

/// Returns the same keys as [`place`], if their stored order is that of `Ord`. A tuple is encoded as its
/// elements, and no encoding begins with another of its type.
pub(crate) fn bounds<N: Datum>(prefix: &impl Datum, range: &impl RangeBounds<N>) -> Bounds {
    let bounds = || {
        let prefix = prefix.encode_ordered().ok()?;
        let with = |next: &N| Some([&prefix[..], &next.encode_ordered().ok()?].concat());
        let start = match range.start_bound() {
            Bound::Included(next) => with(next)?.into(),
            Bound::Excluded(next) => after_prefix(&with(next)?)?,
            Bound::Unbounded => Blob::from(&prefix[..]),
        };
        let end = match range.end_bound() {
            Bound::Included(next) => after_prefix(&with(next)?),
            Bound::Excluded(next) => Some(with(next)?.into()),
            Bound::Unbounded => after_prefix(&prefix),
        };
        Some((Bound::Included(start), end.map_or(Bound::Unbounded, Bound::Excluded)))
    };
    bounds().unwrap_or(NONE)
}

/// Returns the lowest bytes above all that begin with `prefix`, if there are any.
pub fn after_prefix(prefix: &[u8]) -> Option<Blob> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat().into())
}
