//! The public API of peer discovery: its handle, catalog, configuration, events and errors.

mod catalog_watch;
pub(crate) mod config;
mod error;
pub(crate) mod handle;

pub use self::{
    catalog_watch::CatalogWatch,
    config::{ConfigBuilder, ConfigError},
    error::Error,
    handle::{Discovery, SyncWith},
};
pub use crate::shared::{catalog::Catalog, catalog_event::Event};
pub use crate::sync::broadcast::{Events, Lagged, RecvError};
