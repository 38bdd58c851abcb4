//! JSON access to collections, streams and functions: from a shell, from other languages, and from
//! Rust tools that should not replicate a collection.
//!
//! A service lists in an [`Api`] the handles that outsiders may use. It converts JSON with its own
//! serde types, and serves the operations as ordinary functions. The `mosaik` CLI, `mosaik http` and
//! [`Client`] call them. `docs/spec/json.md` lists all operations.
//!
//! ```no_run
//! use mosaik::{
//!     Network,
//!     collections::Map,
//!     json::{Api, Audience, Client},
//! };
//!
//! # async fn example(service: Network, tool: Network) -> Result<(), Box<dyn std::error::Error>> {
//! let api = Api::new(&service)
//!     .readers(Audience::anybody())
//!     .writers(Audience::only(tool.local().id()))
//!     .with("stock", Map::<String, u32>::new(&service, "stock"));
//! tokio::spawn(api.serve()?);
//!
//! let stock = Client::new(&tool).map::<String, u32>("stock");
//! stock.put("apples", &3).await?;
//! assert_eq!(stock.get("apples").await?, Some(3));
//! # Ok(())
//! # }
//! ```
#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]

mod access;
mod administration;
mod api;
mod arguments;
mod audience;
mod audit;
mod client;
mod convert;
mod document;
mod equality;
mod error;
mod finite;
#[doc(hidden)]
pub mod internal;
mod memory;
mod operations;
pub mod remote;
mod resource;
mod rights;
mod server;
mod surrogates;
mod wait;
mod wire;

pub use self::{
    administration::{Administration, AdministrationError},
    api::{Api, ServeError},
    audience::Audience,
    client::{Client, Lines},
    document::Document,
    error::{Error, ErrorKind},
    operations::Kind,
    resource::Resource,
    wire::Description,
};
