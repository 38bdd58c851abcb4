//! The validation options that `ticket verify` and `node` share.

use clap::Args;
use mosaik_tickets::Jwt;

use crate::{
    input::{self, DurationArg},
    restriction::{Empty, Restriction as _},
};

#[derive(Args)]
pub(crate) struct Rules {
    /// The only accepted algorithm; required for secrets and for keys in hex or base64
    #[arg(long, value_parser = input::algorithm, restriction = Empty::Refused)]
    alg: Option<String>,
    /// A claim that tickets must have or list, such as realm_access.roles=reader; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = super::claim)]
    #[arg(restriction = Empty::Refused)]
    claim: Vec<(String, String)>,
    /// The claim that holds the peer's id; with aud or nonce, also identify the holder with --claim
    /// [default: sub]
    #[arg(long, value_name = "NAME", value_parser = input::name, restriction = Empty::Refused)]
    peer_claim: Option<String>,
    /// Tolerated clock skew, up to 5m [default: 1m before `nbf`, none after `exp`]
    #[arg(long, value_name = "DURATION")]
    leeway: Option<DurationArg>,
}

impl Rules {
    /// Returns true if none of the options was given.
    pub(crate) const fn is_empty(&self) -> bool {
        self.alg.is_none()
            && self.claim.is_empty()
            && self.peer_claim.is_none()
            && self.leeway.is_none()
    }

    pub(crate) fn algorithm(&self) -> Option<&str> {
        self.alg.as_deref()
    }

    /// Returns the required claims as `NAME=VALUE`.
    pub(crate) fn claims(&self) -> Vec<String> {
        self.claim.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }

    pub(crate) fn peer_claim(&self) -> Option<&str> {
        self.peer_claim.as_deref()
    }

    /// Adds the rules to a validator.
    pub(crate) fn apply(&self, validator: Jwt) -> Result<Jwt, String> {
        super::reject_duplicates(&self.claim)
            .map_err(|error| format!("{error}; to require several values, pass a JSON list"))?;
        let validator = self.peer_claim.iter().fold(validator, Jwt::peer_claim);
        let validator = self
            .claim
            .iter()
            .fold(validator, |jwt, (name, value)| jwt.require_claim_text(name, value));
        match self.leeway {
            Some(DurationArg(leeway)) if leeway > Jwt::MAX_LEEWAY => {
                Err(format!("--leeway: expected at most 5m, found {leeway:?}"))
            }
            Some(DurationArg(leeway)) => Ok(validator.leeway(leeway)),
            None => Ok(validator),
        }
    }
}
