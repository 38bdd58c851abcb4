//! Bytewise ordering of ids, implemented so that map lookups rarely call `memcmp`.

use core::cmp::Ordering;

use super::{Digest, PeerId};

#[inline]
fn compare(one: &[u8; 32], other: &[u8; 32]) -> Ordering {
    let head = |id: &[u8; 32]| id.first_chunk().copied().map(u64::from_be_bytes);
    match head(one).cmp(&head(other)) {
        Ordering::Equal if one != other => compare_all(one, other),
        decided => decided,
    }
}

/// Not inlined, or the compiler would call `memcmp` for equal ids too.
#[cold]
#[inline(never)]
fn compare_all(one: &[u8; 32], other: &[u8; 32]) -> Ordering {
    one.cmp(other)
}

macro_rules! by_bytes {
    ($($id:ty),*) => {$(
        impl Ord for $id {
            #[inline]
            fn cmp(&self, other: &Self) -> Ordering {
                compare(self.as_bytes(), other.as_bytes())
            }
        }

        impl PartialOrd for $id {
            #[inline]
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }
    )*};
}

by_bytes!(Digest, PeerId);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_have_the_order_of_their_bytes() {
        let id = |at: usize| core::array::from_fn(|place| if place == at { 200 } else { 7 });
        for (one, other) in (0..33 * 33).map(|pair| (id(pair / 33), id(pair % 33))) {
            assert_eq!(compare(&one, &other), one.cmp(&other));
        }
    }
}
