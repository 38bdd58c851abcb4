//! Small building blocks that several cores use. None of them is a core.
//!
//! The crate's root re-exports those that are public.

pub(crate) mod address;
pub(crate) mod budget;
pub(crate) mod by_peer;
pub(crate) mod channels;
#[cfg(test)]
pub(crate) mod fixtures;
pub(crate) mod fmt;
pub(crate) mod invariants;
pub(crate) mod meter;
pub(crate) mod near_names;
pub(crate) mod paths;
pub mod refusals;
pub(crate) mod resources;
pub(crate) mod retention;
pub(crate) mod sorted;
pub(crate) mod title;
pub(crate) mod token_bucket;
pub(crate) mod unique_keys;
