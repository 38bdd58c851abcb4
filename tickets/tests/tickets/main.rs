//! Tests of JWT tickets through the public API.

mod claim_rules;
mod common;
mod formats;
mod holders;
mod hostile;
mod issuing;
mod key_sets;
mod keys;
mod providers;
mod repeated_rules;
mod revocation;
mod signatures;
mod time_claims;
mod vectors;
