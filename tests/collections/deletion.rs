//! Deleting standalone collections and the collections of a store.

mod closed;
mod delivery;
mod files;
pub(super) mod hosts;
mod in_store;
mod recreated;
mod reverted;
mod standalone;
