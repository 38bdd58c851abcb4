//! The procedural macros behind `unique_id!`, `id!`, `stream!`, `function!` and `collection!`.
//!
//! Applications do not call these macros directly. The `mosaik` crate wraps each one in a
//! `macro_rules!` that prefixes the input with `@$crate;`, so that generated code finds `mosaik`
//! even if the dependency is renamed:
//!
//! ```text
//! stream!(pub Ticks = u64, "ticks")  →  __stream_impl! { @$crate; pub Ticks = u64, "ticks" }
//! ```
//!
//! Each declaration begins with a `marker` struct. For `stream!` and `function!`, `declaration` parses
//! the rest, and `options` assigns each option to a side. `expand`, `function` and `collection`
//! generate the impls of their macros. `unique_id` hashes a string to an id.
//!
//! Generated code uses these items of `mosaik`: `UniqueId::from_bytes`; in `streams`, the traits
//! `StreamProducer`, `StreamConsumer` and `StreamWorker`, and the handles `Producer`, `Consumer` and
//! `Worker`; in `collections`, the traits `CollectionReader`,
//! `CollectionWriter` and `CollectionFromDef`, and `CollectionConfig`; and the module `__private`. It
//! does not depend on the caller's prelude or edition.

mod collection;
mod crate_path;
mod declaration;
mod expand;
mod function;
mod marker;
mod options;
mod unique_id;

use proc_macro::TokenStream;

use self::crate_path::Invocation;

/// Implements `unique_id!`: expands a string literal to a constant `UniqueId`.
#[proc_macro]
pub fn __unique_id_impl(input: TokenStream) -> TokenStream {
    Invocation::run(input.into(), unique_id::expand).into()
}

/// Implements `collection!`: expands a declaration to a struct and its trait impls.
#[proc_macro]
pub fn __collection_impl(input: TokenStream) -> TokenStream {
    Invocation::run(input.into(), collection::expand).into()
}

/// Implements `function!`: expands a declaration to a struct and its trait impls.
#[proc_macro]
pub fn __function_impl(input: TokenStream) -> TokenStream {
    Invocation::run(input.into(), function::expand).into()
}

/// Implements `stream!`: expands a declaration to a struct and its trait impls.
#[proc_macro]
pub fn __stream_impl(input: TokenStream) -> TokenStream {
    Invocation::run(input.into(), expand::stream).into()
}
