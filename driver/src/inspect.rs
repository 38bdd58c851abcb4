//! Inspection: a node describes itself to `mosaik top` and `mosaik why`, as far as its operator allows.
//!
//! ```
//! # use mosaik_driver::{Launch, NetworkBuilder, inspect::Inspection, tickets::TicketValidator};
//! # fn configure<L: Launch>(builder: NetworkBuilder<L>, operators: impl TicketValidator) -> NetworkBuilder<L> {
//! builder.with_inspection(Inspection::with_ticket(operators).named("gateway-1"))
//! # }
//! ```
//!
//! [`Network::inspect`](crate::Network::inspect) gives the program itself the same [`Report`].

pub(crate) mod names;
pub(crate) mod reporter;
pub(crate) mod settings;

pub use mosaik_proto::inspect::*;

#[doc(hidden)]
pub use self::names::declare;
pub use self::settings::{Inspection, ParseInspectionError};
