//! Percentiles of a sample.

/// Returns the smallest value that at least `per_mille` thousandths of a sorted sample do not
/// exceed (the nearest rank), or `None` if the sample is empty.
pub fn percentile<T: Copy>(sorted: &[T], per_mille: usize) -> Option<T> {
    let rank = (sorted.len() * per_mille).div_ceil(1_000);
    sorted.get(rank.saturating_sub(1)).copied()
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
}
