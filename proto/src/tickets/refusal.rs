//! The reasons for which tickets are refused.

use core::fmt;

use super::InvalidTicket;
use crate::wire::CloseCode;

macro_rules! refusals {
    ($($(#[$doc:meta])* $name:ident = $number:literal, $label:literal, $text:literal;)*) => {
        /// The reason why a peer's ticket was rejected. Variants are ordered by how far validation
        /// got. If several tickets are rejected, the greatest reason is reported, but a temporary
        /// one takes precedence.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Refusal {
            $($(#[$doc])* $name,)*
        }

        impl Refusal {
            /// Every reason that this version knows.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// Returns the reason as a metric label.
            #[must_use]
            pub const fn label(self) -> &'static str {
                match self {
                    $(Self::$name => $label,)*
                }
            }

            /// Returns a human-readable description of the reason.
            #[must_use]
            pub const fn text(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }

            /// Returns the code with which a channel or connection is closed for this reason.
            #[must_use]
            pub fn code(self) -> CloseCode {
                CloseCode::from(FIRST_CODE + match self {
                    $(Self::$name => $number,)*
                })
            }

            /// Returns the reason for a close code, if the code is about tickets.
            #[must_use]
            pub const fn of(code: CloseCode) -> Option<Self> {
                Some(match code.code().wrapping_sub(FIRST_CODE) {
                    $($number => Self::$name,)*
                    _ => return None,
                })
            }
        }
    };
}

/// The first close code for rejected tickets. The meaning of a code never changes.
const FIRST_CODE: u32 = 40_400;

refusals! {
    /// The peer has no ticket of the required class.
    Missing = 0, "missing", "no ticket of the required class was presented";
    /// The validator rejected the ticket without giving a reason.
    Unnamed = 1, "unnamed", "the validator refused the ticket";
    /// The peer exceeded the rate limit for ticket checks.
    TooMany = 2, "too_many", "the rate limit for ticket checks was exceeded; the check is retried soon";
    /// The ticket exceeds the size limit.
    TooLarge = 3, "too_large", "the ticket is too large";
    /// The bytes are not a well-formed ticket of this class.
    Malformed = 4, "malformed", "the ticket is malformed";
    /// The ticket's signature algorithm or signing key is not accepted.
    Unsupported = 5, "unsupported", "the ticket's signature algorithm or signing key is not accepted";
    /// The signature is invalid, or its certificate chain does not end at a trusted root.
    Forged = 6, "forged", "the ticket's signature is invalid";
    /// The ticket belongs to another peer.
    OtherPeer = 7, "other_peer", "the ticket belongs to another peer";
    /// The ticket belongs to another network.
    OtherNetwork = 8, "other_network", "the ticket belongs to another network";
    /// The ticket's issuer is not accepted.
    Issuer = 9, "issuer", "the ticket's issuer is not accepted";
    /// The ticket is for a different audience.
    Audience = 10, "audience", "the ticket is meant for another audience";
    /// A required claim is missing or has the wrong value.
    Claim = 11, "claim", "a required claim of the ticket is missing or has the wrong value";
    /// The attested platform runs in debug mode, or its host can migrate or modify it.
    Exposed = 12, "exposed", "the attested platform can be debugged, migrated or modified by its host";
    /// The platform's state does not satisfy the policy: it is outdated, or has known weaknesses.
    Platform = 13, "platform", "the attested platform does not satisfy the policy";
    /// The verifier has no valid attestation collateral for the platform, and has to fetch it.
    Collateral = 14, "collateral", "there is no valid collateral for the ticket's platform";
    /// The attested measurements are not accepted.
    Measurement = 15, "measurement", "the measurements in the ticket are not accepted";
    /// The ticket has no expiration, and one is required.
    Endless = 16, "endless", "the ticket has no expiration time";
    /// The ticket's lifetime exceeds the allowed maximum.
    TooLong = 17, "too_long", "the ticket's lifetime exceeds the allowed maximum";
    /// The ticket was issued too long ago.
    TooOld = 18, "too_old", "the ticket was issued too long ago";
    /// The ticket is not valid yet.
    Early = 19, "early", "the ticket is not valid yet";
    /// The ticket was revoked.
    Revoked = 20, "revoked", "the ticket was revoked";
    /// The ticket has expired.
    Expired = 21, "expired", "the ticket has expired";
}

impl Refusal {
    /// Returns true if the rejection is temporary, so that the same ticket may be accepted later.
    /// That includes an unknown signing key, which the validator may load during a key rotation,
    /// and every reason that depends on the clock, which may be corrected.
    #[must_use]
    pub const fn may_pass(self) -> bool {
        matches!(self, Self::TooMany | Self::Unsupported | Self::Collateral)
            || matches!(self, Self::Early | Self::Expired | Self::TooOld | Self::TooLong)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

impl core::error::Error for Refusal {}

impl From<InvalidTicket> for Refusal {
    fn from(_: InvalidTicket) -> Self {
        Self::Unnamed
    }
}

impl From<Refusal> for InvalidTicket {
    fn from(_: Refusal) -> Self {
        Self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// TKT-04: every reason round-trips through its close code.
    #[test]
    fn refusals_round_trip_through_close_codes() {
        for reason in Refusal::ALL {
            assert_eq!(Refusal::of(reason.code()), Some(*reason));
        }
        assert_eq!(Refusal::of(CloseCode::STREAM_NOT_ALLOWED), None);
        assert_eq!(Refusal::of(CloseCode::from(FIRST_CODE - 1)), None);
    }
}
