//! How the keys or values of a table are placed in their vector.

use alloc::vec::Vec;

/// The most entries of a flat table, and so the most that an insertion or removal shifts.
pub(super) const FLAT_MAX: usize = 16;

#[derive(Clone, Copy)]
pub(super) enum Layout {
    /// The slots are in the order of their keys.
    Flat,
    /// The slots are in any order, and a tree sorts them.
    Indexed,
}

impl Layout {
    #[inline]
    pub(super) fn remove<T>(self, items: &mut Vec<T>, slot: usize) -> T {
        release_spare(items);
        match self {
            Self::Flat => items.remove(slot),
            Self::Indexed => items.swap_remove(slot),
        }
    }
}

/// Keeps the memory in proportion to the entries, at a constant amortized cost.
#[inline]
pub(super) fn release_spare<T>(items: &mut Vec<T>) {
    if items.capacity() > FLAT_MAX && items.len() < items.capacity() / 4 {
        items.shrink_to(items.capacity() / 2);
    }
}
