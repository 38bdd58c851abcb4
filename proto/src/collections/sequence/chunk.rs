//! One chunk of a sequence, with a rolling checksum of its values.

use alloc::collections::VecDeque;
use core::ops::Range;

use super::super::{Blob, checksum::hash};
use crate::support::invariants::{Check, Invariants};

/// The base of the polynomial checksum: the hash of the value at index `i` is multiplied by
/// `BASE^i`.
const BASE: u64 = 0x9e37_79b9_7f4a_7c15;
/// The multiplicative inverse of `BASE` modulo 2^64.
const INVERSE: u64 = inverse(BASE);

/// Consecutive values with their polynomial checksum. An insertion or removal updates the checksum
/// by rehashing only the values on its shorter side.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Chunk {
    values: VecDeque<Blob>,
    checksum: u64,
}

impl Chunk {
    pub(super) fn of(value: Blob) -> Self {
        let checksum = hash([&value]);
        Self { values: VecDeque::from([value]), checksum }
    }

    pub(super) const fn values(&self) -> &VecDeque<Blob> {
        &self.values
    }

    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    /// Returns this chunk's contribution to the sequence's checksum if `before` values precede it.
    pub(super) fn checksum_after(&self, before: usize) -> u64 {
        self.checksum.wrapping_mul(power(before))
    }

    pub(super) fn push_back(&mut self, value: Blob) {
        self.checksum = self.checksum.wrapping_add(digit(self.len(), &value));
        self.values.push_back(value);
    }

    pub(super) fn insert(&mut self, at: usize, value: Blob) {
        let behind = self.checksum_of(at..self.len());
        let moved = behind.wrapping_mul(BASE).wrapping_add(digit(at, &value));
        self.checksum = self.checksum.wrapping_sub(behind).wrapping_add(moved);
        self.values.insert(at, value);
    }

    pub(super) fn remove(&mut self, at: usize) -> Option<Blob> {
        let behind = self.checksum_of(at..self.len());
        let value = self.values.remove(at)?;
        let moved = behind.wrapping_sub(digit(at, &value)).wrapping_mul(INVERSE);
        self.checksum = self.checksum.wrapping_sub(behind).wrapping_add(moved);
        Some(value)
    }

    /// Replaces the value at an index, and returns the previous one.
    pub(super) fn set(&mut self, at: usize, value: Blob) -> Option<Blob> {
        let place = self.values.get_mut(at)?;
        let changed = digit(at, &value).wrapping_sub(digit(at, place));
        self.checksum = self.checksum.wrapping_add(changed);
        Some(core::mem::replace(place, value))
    }

    /// Splits off the values from index `at` onwards.
    pub(super) fn split_off(&mut self, at: usize) -> Self {
        let checksum = self.checksum_of(at..self.len());
        self.checksum = self.checksum.wrapping_sub(checksum);
        let checksum = checksum.wrapping_mul(INVERSE.wrapping_pow(at as u32));
        Self { values: self.values.split_off(at), checksum }
    }

    /// Returns the checksum contribution of a range that extends to the end, hashing whichever side
    /// is shorter.
    fn checksum_of(&self, range: Range<usize>) -> u64 {
        let sum = |range: Range<usize>| {
            let mut power = power(range.start);
            self.values.range(range).fold(0_u64, |sum, value| {
                let digit = hash([value]).wrapping_mul(power);
                power = power.wrapping_mul(BASE);
                sum.wrapping_add(digit)
            })
        };
        if range.start < range.len() {
            self.checksum.wrapping_sub(sum(0..range.start))
        } else {
            sum(range)
        }
    }
}

fn digit(at: usize, value: &Blob) -> u64 {
    hash([value]).wrapping_mul(power(at))
}

/// Returns `BASE^at`. Any index that fits in memory fits the 32-bit exponent.
const fn power(at: usize) -> u64 {
    BASE.wrapping_pow(at as u32)
}

/// Returns the inverse of an odd number modulo 2^64. Each Newton step doubles the number of correct
/// bits.
const fn inverse(odd: u64) -> u64 {
    let (mut inverse, mut bits) = (odd, 3);
    while bits < u64::BITS {
        inverse = inverse.wrapping_mul(2_u64.wrapping_sub(odd.wrapping_mul(inverse)));
        bits *= 2;
    }
    inverse
}

impl Invariants for Chunk {
    fn check_invariants(&self, check: &Check) {
        let mut checksum = 0_u64;
        for value in check.each(self.values.iter().rev()) {
            checksum = checksum.wrapping_mul(BASE).wrapping_add(hash([value]));
            check.charge_hash(value.len());
        }
        assert_eq!(self.checksum, checksum, "the checksum of a chunk");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_depends_on_values_and_order() {
        let value = |at: u8| Blob::from(&[at][..]);
        let mut chunk = Chunk::default();
        (0..9).for_each(|at| chunk.push_back(value(at)));
        let other = chunk.clone();
        assert_eq!(chunk.set(4, value(7)), Some(value(4)));
        assert_ne!(chunk.checksum, other.checksum);
        chunk.set(4, value(4));
        chunk.set(1, value(2));
        chunk.set(2, value(1));
        assert_ne!(chunk.checksum, other.checksum, "swapping two values changes the checksum");
        assert_eq!((chunk.remove(1), chunk.remove(1)), (Some(value(2)), Some(value(1))));
        chunk.insert(1, value(2));
        chunk.insert(1, value(1));
        assert_eq!(chunk, other);
        let rest = chunk.split_off(3);
        assert_eq!(chunk.checksum.wrapping_add(rest.checksum_after(3)), other.checksum);
    }
}
