//! What users call the collections that the report of a store lists.

use mosaik::{GroupKey, inspect::Collection};

use crate::format;

/// The collections that mosaik keeps in a store for itself: the created names, and the progress of imports.
const INTERNAL: [&str; 2] = ["_names", "mosaik.json/imports"];

pub(super) fn is_internal(collection: &Collection) -> bool {
    INTERNAL.iter().any(|name| GroupKey::from_secret(*name).trace() == collection.key)
}

/// Returns the name of a collection. If no reporting node has opened it, that is its type and key.
pub(super) fn name(collection: &Collection) -> String {
    let unnamed = || format!("{}#{}", collection.type_name, format::short(collection.key));
    collection.name.clone().unwrap_or_else(unnamed)
}

/// Returns the word for a collection's type, such as `map`.
pub(super) fn kind(collection: &Collection) -> String {
    collection
        .type_name
        .split('<')
        .next()
        .unwrap_or_default()
        .to_lowercase()
        .replace("yqueue", "y-queue")
}
