//! Deleting standalone collections and the collections of a store.

mod closed;
mod delivery;
mod erasure;
mod files;
pub(super) mod hosts;
mod in_store;
mod recreated;
mod recreation;
mod reverted;
mod standalone;
