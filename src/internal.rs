//! What the macros expand to. Not a stable API.

pub use mosaik_collections::internal::resolve;
pub use mosaik_driver::{Network as NetworkHandle, internal::declare};
pub use mosaik_macros::{__collection_impl, __function_impl, __stream_impl, __unique_id_impl};

pub use crate::function_traits::id_of_types;

/// Logs a warning of generated code, whose crate may not depend on `tracing`.
pub fn warn(text: &str) {
    tracing::warn!(target: "mosaik::declare", "{text}");
}
