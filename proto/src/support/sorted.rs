//! Sorted maps and sets, and sorting, with little code per element type.
//!
//! The compiler copies std's B-tree for each pair of key and value types, and its sort for each
//! closure. Here the algorithms work on positions in a vector, called *slots*, so they are compiled
//! once. Methods behave like those of std with the same name. ADR 0061 says when to use which.

mod iter;
mod layout;
mod map;
mod set;
mod sort;
#[cfg(test)]
mod tests;
mod tree;

pub use self::{
    iter::{InRange, Items, ItemsMut, Pairs, PairsMut},
    map::{Entry, IntoPairs, SortedMap},
    set::{IntoItems, SortedSet},
    sort::{sort, sort_by, sort_by_key},
};
