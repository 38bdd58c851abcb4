//! What the macros expand to, and what the CLI needs of the driver. Not a stable API.
//!
//! Unlike in the other crates, it is not named `internal`: `use mosaik::*` imports it, and programs
//! have modules of that name.

pub use mosaik_collections::internal::resolve;
pub use mosaik_driver::{
    Network as NetworkHandle,
    internal::{self as driver, declare},
};
pub use mosaik_macros::{__collection_impl, __function_impl, __stream_impl, __unique_id_impl};

pub use crate::{
    function_traits::id_of_types,
    watched_file::poller::{Contents, FilePoller, Unreadable, read_up_to},
};
