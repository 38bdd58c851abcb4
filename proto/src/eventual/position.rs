//! The positions of list elements (EVT-09).
//!
//! A position is a path of steps (rank, writer, counter), encoded so that the order of the bytes is
//! the order of the list. It refers to no other element, so a removed element leaves nothing behind.
//! Steps that differ only in their counter form a *run*, which keeps what one writer inserts in
//! sequence together.

use alloc::vec::Vec;

use super::vector::Dot;
use crate::{collections::Blob, limits};

/// The distance between the rank of a new first or last element and that of its neighbour.
const SPACE: i64 = 1 << 24;
/// The first byte of the number zero. It rises with the length of positive numbers, and falls with
/// that of negative ones.
const ZERO: u8 = 0x80;

/// One step of a position.
#[derive(Clone, Copy)]
struct Step {
    /// Where the step starts and ends in the position.
    start: usize,
    end: usize,
    rank: i64,
    writer: [u8; 8],
}

/// Returns a position for the write `dot` that is above `left` and below `right`, or `None` if it
/// would be too long.
pub(super) fn between(left: Option<&[u8]>, right: Option<&[u8]>, dot: Dot) -> Option<Blob> {
    let (left, writer) = (left.unwrap_or_default(), dot.replica.short().to_be_bytes());
    let extend = |prefix: usize, rank: i64| {
        let mut new = Vec::with_capacity(prefix + 26);
        new.extend_from_slice(&left[..prefix]);
        put(&mut new, rank);
        new.extend_from_slice(&writer);
        put(&mut new, dot.counter as i64);
        let fits = left < &new[..] && right.is_none_or(|right| &new[..] < right);
        (fits && new.len() <= limits::EVENTUAL_POSITION).then(|| Blob::from(new))
    };
    let steps = || core::iter::successors(step(left, 0), |before| step(left, before.end));
    let mut ours = steps().filter(|step| step.writer == writer);
    if let Some(continued) = ours.find_map(|step| extend(step.start, step.rank)) {
        return Some(continued);
    }
    // Start a run at the first level that has a free rank.
    let mut levels = steps().map(|step| (step.start, Some(step.rank))).chain([(left.len(), None)]);
    levels.find_map(|(prefix, low)| {
        let sibling = right.filter(|right| right.starts_with(&left[..prefix]));
        let rank = match (low, sibling.and_then(|right| step(right, prefix)).map(|it| it.rank)) {
            (None, None) => 0,
            (None, Some(high)) => high.checked_sub(SPACE)?,
            (Some(low), None) => low.checked_add(SPACE)?,
            (Some(low), Some(high)) if high.abs_diff(low) > 1 => low.midpoint(high),
            (Some(_), Some(_)) => return None,
        };
        extend(prefix, rank)
    })
}

fn step(position: &[u8], start: usize) -> Option<Step> {
    let mut rest = position.get(start..)?;
    let rank = take(&mut rest)?;
    let writer = rest.split_off(..8)?.try_into().ok()?;
    take(&mut rest)?;
    Some(Step { start, end: position.len() - rest.len(), rank, writer })
}

fn put(bytes: &mut Vec<u8>, number: i64) {
    let length = 8 - (if number < 0 { !number } else { number }).leading_zeros() as u8 / 8;
    bytes.push(if number < 0 { ZERO - 1 - length } else { ZERO + length });
    bytes.extend_from_slice(&number.to_be_bytes()[8 - usize::from(length)..]);
}

fn take(bytes: &mut &[u8]) -> Option<i64> {
    let (length, sign) = match *bytes.split_off_first()? {
        first @ ZERO.. => (first - ZERO, 0),
        first => (ZERO - 1 - first, -1),
    };
    let digits = bytes.split_off(..usize::from(length))?;
    Some(digits.iter().fold(sign, |number, digit| number << 8 | i64::from(*digit)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_numbers_keep_their_order() {
        let numbers = [i64::MIN, -SPACE, -257, -256, -2, -1, 0, 1, 255, 256, SPACE, i64::MAX];
        let encoded = numbers.map(|number| {
            let mut bytes = Vec::new();
            put(&mut bytes, number);
            assert_eq!(take(&mut &bytes[..]), Some(number));
            bytes
        });
        assert!(encoded.is_sorted());
    }
}
