//! Percentiles, medians and ranges, and their form for readers.

use std::fmt;

/// Returns the smallest value that at least `per_mille` thousandths of a sorted sample do not
/// exceed (the nearest rank), or `None` if the sample is empty.
pub fn percentile<T: Copy>(sorted: &[T], per_mille: usize) -> Option<T> {
    let rank = (sorted.len() * per_mille).div_ceil(1_000);
    sorted.get(rank.saturating_sub(1)).copied()
}

/// The median and the range of the rounds of one figure.
#[derive(Clone, Copy)]
pub(crate) struct Summary {
    /// The upper median of an even number of rounds, as in the `RESULT` lines.
    pub(crate) median: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl Summary {
    pub(crate) fn of(rounds: &[f64]) -> Option<Self> {
        let mut sorted = rounds.to_vec();
        sorted.sort_by(f64::total_cmp);
        let median = *sorted.get(sorted.len() / 2)?;
        Some(Self { median, min: sorted[0], max: sorted[sorted.len() - 1] })
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [median, min, max] = [self.median, self.min, self.max].map(number);
        if min == max { f.write_str(&median) } else { write!(f, "{median} ({min}–{max})") }
    }
}

/// Formats a value with three significant digits.
pub(crate) fn number(value: f64) -> String {
    let rounded = significant(value, 3);
    match rounded {
        1e6.. => format!("{} M", rounded / 1e6),
        1e5.. => format!("{} k", rounded / 1e3),
        1e3.. => format!("{},{:03}", rounded as u32 / 1_000, rounded as u32 % 1_000),
        _ => rounded.to_string(),
    }
}

/// Rounds a value to a number of significant digits.
pub(crate) fn significant(value: f64, digits: usize) -> f64 {
    format!("{value:.*e}", digits - 1).parse().expect("a formatted number is valid")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_is_the_value_at_its_nearest_rank() {
        let sample = Vec::from_iter(1..=2_000);
        let found = [0, 500, 990, 999, 1_000].map(|per_mille| percentile(&sample, per_mille));
        assert_eq!(found, [1, 1_000, 1_980, 1_998, 2_000].map(Some));
    }

    #[test]
    fn the_tail_of_a_small_sample_is_its_maximum() {
        assert_eq!(percentile(&[1, 2, 90], 990), Some(90));
        assert_eq!(percentile::<u8>(&[], 990), None);
    }

    #[test]
    fn numbers_have_three_significant_digits() {
        let found = [0.0, 0.07512, 12.34, 999.7, 37_640.0, 939_400.0, 17_940_000.0].map(number);
        assert_eq!(found, ["0", "0.0751", "12.3", "1,000", "37,600", "939 k", "17.9 M"]);
    }
}
