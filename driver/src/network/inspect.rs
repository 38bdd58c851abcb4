//! Lets `mosaik top` and `mosaik why` request status reports from a node, if its operator allows
//! it.
//!
//! ```
//! # use mosaik_driver::{Launch, NetworkBuilder, inspect::Inspection, tickets::TicketValidator};
//! # fn configure<L: Launch>(builder: NetworkBuilder<L>, operators: impl TicketValidator) -> NetworkBuilder<L> {
//! builder.with_inspection(Inspection::with_ticket(operators).named("gateway-1"))
//! # }
//! ```
//!
//! [`Network::inspect`](crate::Network::inspect) returns the same [`Report`] to the application.

pub(crate) mod reporter;
pub(crate) mod settings;

pub use mosaik_proto::inspect::*;

pub use self::settings::{Inspection, ParseInspectionError};
