//! Deleting standalone collections and the collections of a store.

mod files;
pub(super) mod hosts;
mod in_store;
mod standalone;
