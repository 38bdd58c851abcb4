//! Configurable limits on the connections, handshakes and channels that peers can open.

use core::time::Duration;

use crate::limits;

/// Limits on the resources that remote peers can consume. The defaults are the constants in
/// [`limits`].
///
/// They are set by the builder and can be changed at run time. A lower limit refuses new
/// connections and channels but does not close existing ones (LINK-15).
///
/// ```
/// # mod mosaik { pub use mosaik_proto::links as network; }
/// use mosaik::network::LinkLimits;
///
/// let small = LinkLimits { links: 16, handshakes: 8, ..LinkLimits::default() };
/// assert!(small.check().is_ok());
/// assert!(LinkLimits { links: 0, ..small }.check().is_err());
/// ```
#[doc(alias = "connection limits")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkLimits {
    /// The maximum number of admitted connections. It applies to incoming ones; outgoing dials may
    /// exceed it.
    pub links: usize,
    /// The maximum number of incoming connections that are still in their handshake.
    pub handshakes: usize,
    /// The maximum number of such handshakes from one IPv4 address or IPv6 /64.
    pub handshakes_per_ip: usize,
    /// The maximum number of channels per connection, including the control channel.
    pub channels_per_link: usize,
    /// The maximum number of channels per connection that have not yet sent their first byte.
    pub unnamed_channels_per_link: usize,
    /// The maximum size of a hello, which is all that is read from a connection before admission.
    pub hello_bytes: u32,
    /// The timeout of the transport handshake, and again of the hello exchange that follows it.
    pub handshake_timeout: Duration,
}

impl Default for LinkLimits {
    fn default() -> Self {
        Self {
            links: limits::LINKS,
            handshakes: limits::HANDSHAKES,
            handshakes_per_ip: limits::HANDSHAKES,
            channels_per_link: limits::CHANNELS_PER_LINK,
            unnamed_channels_per_link: limits::UNNAMED_CHANNELS_PER_LINK,
            hello_bytes: limits::HELLO_BYTES,
            handshake_timeout: limits::HANDSHAKE_TIMEOUT,
        }
    }
}

/// The error for invalid [`LinkLimits`]. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LimitsError {
    /// The value is so low that a node could not work.
    #[error("`{limit}` must be at least {least}")]
    TooLow {
        /// The name of the [`LinkLimits`] field.
        limit: &'static str,
        /// The minimum value, in milliseconds for durations.
        least: u64,
    },
    /// The value is too high to be an effective limit, or exceeds what the protocol allows.
    #[error("`{limit}` must be at most {most}")]
    TooHigh {
        /// The name of the [`LinkLimits`] field.
        limit: &'static str,
        /// The maximum value, in milliseconds for durations.
        most: u64,
    },
}

/// The decision on whether a source address may start another handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandshakeSlot {
    /// The handshake may start.
    Free,
    /// Handshake slots are scarce, so the source must validate its address first.
    Prove,
    /// No handshake slot is free, or this source has used its share.
    Taken,
}

impl LinkLimits {
    /// Checks that every limit is within its valid range.
    ///
    /// # Errors
    /// Returns a [`LimitsError`] for the first limit that is not.
    pub fn check(&self) -> Result<(), LimitsError> {
        let within = |limit, value: u128, least: u64, most: u64| {
            if value < u128::from(least) {
                Err(LimitsError::TooLow { limit, least })
            } else if value > u128::from(most) {
                Err(LimitsError::TooHigh { limit, most })
            } else {
                Ok(())
            }
        };
        let channels = limits::CHANNELS_PER_LINK as u64;
        let slots = limits::HANDSHAKES_MOST as u64;
        let wait = self.handshake_timeout.as_millis();
        within("links", self.links as u128, 1, limits::LINKS_MOST as u64)?;
        within("handshakes", self.handshakes as u128, 1, slots)?;
        within("handshakes_per_ip", self.handshakes_per_ip as u128, 1, slots)?;
        within("channels_per_link", self.channels_per_link as u128, 2, channels)?;
        let unnamed = self.unnamed_channels_per_link as u128;
        within("unnamed_channels_per_link", unnamed, 1, channels)?;
        let most = u64::from(limits::HELLO_BYTES);
        within("hello_bytes", u128::from(self.hello_bytes), limits::HELLO_BYTES_LEAST, most)?;
        let (least, most) = (limits::HANDSHAKE_TIMEOUT_LEAST, limits::HANDSHAKE_TIMEOUT_MOST);
        within("handshake_timeout", wait, least.as_millis() as u64, most.as_millis() as u64)
    }

    /// LINK-16: decides whether a source address that has `of_source` of the `taken` handshakes may
    /// start another.
    ///
    /// Besides its fixed limit, a source may hold at most as many slots as remain free: half of all
    /// if it is alone, and otherwise half of what the others left. One address can therefore never
    /// take all slots, yet many clients behind one NAT have plenty. (Dynamic thresholds, Choudhury
    /// and Hahne 1998.)
    #[doc(hidden)]
    #[must_use]
    pub const fn slot(&self, taken: usize, of_source: usize) -> HandshakeSlot {
        let free = self.handshakes.saturating_sub(taken);
        if free == 0 || of_source >= self.handshakes_per_ip || of_source >= free {
            HandshakeSlot::Taken
        } else if free <= taken {
            HandshakeSlot::Prove
        } else {
            HandshakeSlot::Free
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_15_invalid_limits_are_refused_with_a_reason() {
        let good = LinkLimits::default();
        assert_eq!(good.check(), Ok(()));
        let low = |limit, least| Err(LimitsError::TooLow { limit, least });
        let high = |limit, most| Err(LimitsError::TooHigh { limit, most });
        let cases = [
            (LinkLimits { links: 0, ..good }, low("links", 1)),
            (LinkLimits { links: usize::MAX, ..good }, high("links", 65_536)),
            (LinkLimits { handshakes: 0, ..good }, low("handshakes", 1)),
            (LinkLimits { handshakes: 5_000, ..good }, high("handshakes", 4_096)),
            (LinkLimits { handshakes_per_ip: 0, ..good }, low("handshakes_per_ip", 1)),
            (LinkLimits { channels_per_link: 1, ..good }, low("channels_per_link", 2)),
            (LinkLimits { channels_per_link: 16_385, ..good }, high("channels_per_link", 16_384)),
            (
                LinkLimits { unnamed_channels_per_link: 0, ..good },
                low("unnamed_channels_per_link", 1),
            ),
            (LinkLimits { hello_bytes: 100, ..good }, low("hello_bytes", 1_024)),
            (LinkLimits { hello_bytes: u32::MAX, ..good }, high("hello_bytes", 65_792)),
            (
                LinkLimits { handshake_timeout: Duration::ZERO, ..good },
                low("handshake_timeout", 100),
            ),
            (
                LinkLimits { handshake_timeout: Duration::MAX, ..good },
                high("handshake_timeout", 60_000),
            ),
        ];
        for (limits, expected) in cases {
            assert_eq!(limits.check(), expected, "{limits:?}");
        }
    }

    /// Each source address in turn takes as many handshake slots as it can get.
    #[test]
    fn link_16_one_source_never_takes_all_handshakes() {
        let limits = LinkLimits::default();
        let mut taken = 0;
        for expected in [256, 128, 64, 32, 16, 8, 4, 2, 1] {
            let mut of_source = 0;
            while limits.slot(taken, of_source) != HandshakeSlot::Taken {
                (taken, of_source) = (taken + 1, of_source + 1);
            }
            assert_eq!(of_source, expected);
        }
        assert_eq!(
            (taken, limits.slot(taken, 0)),
            (511, HandshakeSlot::Prove),
            "one is left for a tenth"
        );
    }

    #[test]
    fn link_16_scarce_slots_require_address_validation() {
        let limits = LinkLimits::default();
        assert_eq!(
            (limits.slot(255, 0), limits.slot(256, 0)),
            (HandshakeSlot::Free, HandshakeSlot::Prove)
        );
        let strict = LinkLimits { handshakes_per_ip: 3, ..limits };
        assert_eq!(
            (strict.slot(2, 2), strict.slot(3, 3)),
            (HandshakeSlot::Free, HandshakeSlot::Taken)
        );
        let single = LinkLimits { handshakes: 1, ..limits };
        assert_eq!(
            (single.slot(0, 0), single.slot(1, 0)),
            (HandshakeSlot::Free, HandshakeSlot::Taken)
        );
    }
}
