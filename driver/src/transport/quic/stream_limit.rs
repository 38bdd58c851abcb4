//! Grows the number of channels that a peer may open on a link to twice the number in use.
//!
//! quinn preallocates 84 bytes for every stream that a peer may open. That is 1.4 MB for
//! [`CHANNELS_PER_LINK`](limits::CHANNELS_PER_LINK), although most links carry only a few channels.
//! The limit therefore starts small and grows before the peer reaches it.

use mosaik_proto::limits;

use super::config::{LINK_CHANNELS, STRANGER_CHANNELS};

/// The number of channels that the peer may have open at once.
#[derive(Debug)]
pub(super) struct LimitState {
    allowed: u32,
    /// True once the link is admitted. Until then the limit stays at [`STRANGER_CHANNELS`].
    admitted: bool,
}

impl Default for LimitState {
    fn default() -> Self {
        Self { allowed: STRANGER_CHANNELS, admitted: false }
    }
}

impl LimitState {
    /// Marks the link as admitted. Returns false if it already was.
    pub(super) fn admit(&mut self) -> bool {
        !std::mem::replace(&mut self.admitted, true)
    }

    /// Returns the new limit if `open` channels require a higher one.
    pub(super) fn grown(&mut self, open: u32) -> Option<u32> {
        let most = limits::CHANNELS_PER_LINK as u32;
        let wanted = (2 * open).next_power_of_two().clamp(LINK_CHANNELS, most);
        let grows = self.admitted && wanted > self.allowed;
        if grows {
            self.allowed = wanted;
        }
        grows.then_some(wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_10_the_channel_limit_grows_ahead_of_use_up_to_its_maximum() {
        let mut count = LimitState::default();
        assert_eq!(count.grown(16), None, "the limit does not grow before admission");
        assert!(count.admit() && !count.admit());
        let mut steps = Vec::new();
        for open in 0..=limits::CHANNELS_PER_LINK as u32 {
            steps.extend(count.grown(open));
            assert!(
                count.allowed > open || count.allowed == 16_384,
                "the limit stays ahead of use"
            );
        }
        assert_eq!(steps, (5..=14).map(|n| 1 << n).collect::<Vec<_>>());
    }
}
