//! The iterators of the tables. All follow the order of the keys.

use alloc::vec::Vec;
use core::{ops::Range, slice};

use super::tree::{LEFT, RIGHT, Tree};

/// The slots from one position up to another, in the order of their keys.
#[derive(Clone, Debug)]
pub(super) struct Slots<'a> {
    pub(super) tree: Option<&'a Tree>,
    pub(super) positions: Range<usize>,
    /// The number of slots that remain. Within [`InRange`], it is only an upper bound.
    pub(super) len: usize,
}

impl<'a> Slots<'a> {
    #[inline]
    pub(super) fn all(tree: Option<&'a Tree>, len: usize) -> Self {
        let first = match tree {
            None => 0,
            Some(tree) => tree.neighbour(len, RIGHT),
        };
        Self { tree, positions: first..len, len }
    }

    #[inline]
    pub(super) fn next(&mut self) -> Option<usize> {
        let slot = self.positions.start;
        if slot == self.positions.end {
            return None;
        }
        self.len -= 1;
        self.positions.start = match self.tree {
            None => slot + 1,
            Some(tree) => tree.neighbour(slot, RIGHT),
        };
        Some(slot)
    }

    #[inline]
    pub(super) fn next_back(&mut self) -> Option<usize> {
        if self.positions.start == self.positions.end {
            return None;
        }
        self.len -= 1;
        self.positions.end = match self.tree {
            None => self.positions.end - 1,
            Some(tree) => tree.neighbour(self.positions.end, LEFT),
        };
        Some(self.positions.end)
    }

    #[inline]
    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len, Some(self.len))
    }
}

/// The keys or the values of a table.
#[derive(Debug)]
pub struct Items<'a, T> {
    pub(super) items: &'a [T],
    pub(super) slots: Slots<'a>,
}

impl<T> Clone for Items<'_, T> {
    fn clone(&self) -> Self {
        Self { items: self.items, slots: self.slots.clone() }
    }
}

impl<'a, T> Iterator for Items<'a, T> {
    type Item = &'a T;

    #[inline]
    fn next(&mut self) -> Option<&'a T> {
        Some(&self.items[self.slots.next()?])
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.slots.size_hint()
    }
}

impl<T> DoubleEndedIterator for Items<'_, T> {
    fn next_back(&mut self) -> Option<Self::Item> {
        Some(&self.items[self.slots.next_back()?])
    }
}

impl<T> ExactSizeIterator for Items<'_, T> {}

/// The entries of a map.
#[derive(Debug)]
pub struct Pairs<'a, K, V> {
    pub(super) keys: Items<'a, K>,
    pub(super) values: &'a [V],
}

impl<K, V> Clone for Pairs<'_, K, V> {
    fn clone(&self) -> Self {
        Self { keys: self.keys.clone(), values: self.values }
    }
}

impl<'a, K, V> Iterator for Pairs<'a, K, V> {
    type Item = (&'a K, &'a V);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let slot = self.keys.slots.next()?;
        Some((&self.keys.items[slot], &self.values[slot]))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.keys.size_hint()
    }
}

impl<K, V> DoubleEndedIterator for Pairs<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let slot = self.keys.slots.next_back()?;
        Some((&self.keys.items[slot], &self.values[slot]))
    }
}

impl<K, V> ExactSizeIterator for Pairs<'_, K, V> {}

/// The keys or entries in a range, whose number is unknown.
#[derive(Clone, Debug)]
pub struct InRange<I>(pub(super) I);

impl<I: Iterator> Iterator for InRange<I> {
    type Item = I::Item;

    #[inline]
    fn next(&mut self) -> Option<I::Item> {
        self.0.next()
    }
}

impl<I: DoubleEndedIterator> DoubleEndedIterator for InRange<I> {
    fn next_back(&mut self) -> Option<I::Item> {
        self.0.next_back()
    }
}

/// The values of a map, borrowed mutably.
#[derive(Debug)]
pub struct ItemsMut<'a, T>(Borrows<'a, T>);

#[derive(Debug)]
enum Borrows<'a, T> {
    Flat(slice::IterMut<'a, T>),
    /// Safe code can hand out the items in another order only after borrowing all of them.
    Indexed(Vec<Option<&'a mut T>>, Slots<'a>),
}

impl<'a, T> ItemsMut<'a, T> {
    #[inline]
    pub(super) fn new(items: &'a mut [T], tree: Option<&'a Tree>) -> Self {
        match tree {
            None => Self(Borrows::Flat(items.iter_mut())),
            Some(tree) => Self::indexed(items, tree),
        }
    }

    fn indexed(items: &'a mut [T], tree: &'a Tree) -> Self {
        let slots = Slots::all(Some(tree), items.len());
        let mut borrows = Vec::with_capacity(items.len());
        for item in items {
            borrows.push(Some(item));
        }
        Self(Borrows::Indexed(borrows, slots))
    }
}

impl<'a, T> Iterator for ItemsMut<'a, T> {
    type Item = &'a mut T;

    #[inline]
    fn next(&mut self) -> Option<&'a mut T> {
        match &mut self.0 {
            Borrows::Flat(items) => items.next(),
            Borrows::Indexed(borrows, slots) => borrows.as_mut_slice()[slots.next()?].take(),
        }
    }
}

/// The entries of a map, with the values borrowed mutably.
pub type PairsMut<'a, K, V> = core::iter::Zip<Items<'a, K>, ItemsMut<'a, V>>;
