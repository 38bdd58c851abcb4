//! Grows the number of channels that a peer may open on a link to twice the number in use.
//!
//! quinn preallocates 84 bytes for every stream that a peer may open. That is 1.4 MB for
//! [`CHANNELS_PER_LINK`](limits::CHANNELS_PER_LINK), although most links carry only a few channels.
//! The limit therefore starts small and grows before the peer reaches it.

use mosaik_proto::limits;

use super::config::LINK_CHANNELS;

/// Returns the number of channels that an admitted peer may have open at once, if it has `open` now.
pub(super) fn for_open(open: u32) -> u32 {
    (2 * open).next_power_of_two().clamp(LINK_CHANNELS, limits::CHANNELS_PER_LINK as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_10_the_channel_limit_grows_ahead_of_use_up_to_its_maximum() {
        let mut steps = Vec::new();
        for open in 0..=limits::CHANNELS_PER_LINK as u32 {
            let allowed = for_open(open);
            assert!(allowed > open || allowed == 16_384, "the limit stays ahead of use");
            steps.push(allowed);
        }
        steps.dedup();
        assert_eq!(steps, (5..=14).map(|n| 1 << n).collect::<Vec<_>>());
    }
}
