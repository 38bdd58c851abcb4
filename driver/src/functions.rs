//! Functions (RPC): typed calls that are routed by function id to any node that serves them.
//!
//! ```no_run
//! # async fn example(network: &mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
//! // On one or more nodes:
//! let handler = network
//!     .functions()
//!     .handler()
//!     .with_function_id("double")
//!     .serve(|n: u64, _| async move { Ok::<_, ()>(2 * n) })?;
//!
//! // On any other node:
//! let double = network.functions().caller::<u64, u64, ()>().with_function_id("double").build();
//! assert_eq!(double.call(21).await?, 42);
//! # Ok(())
//! # }
//! ```
//!
//! Calls are load balanced: each goes to the handler that is expected to respond first, based on
//! recent response times and calls in flight. If that handler rejects the call, it goes to the next
//! one. An error that the function returns is a response and is not retried.
//!
//! # Retries and idempotency
//!
//! A call runs at most once: it fails if its handler disconnects, which may already have run it.
//! Only an idempotent or hedged call then moves to another handler, and may run twice. To retry any
//! other, use [`Caller::call_once`]: a retry with the same idempotency key does not run again.
//! [`CallError::may_have_run`] tells whether a failed call may have had effects.
//!
//! # Compared with mosaik 0.4.2
//!
//! Programs written for that version compile. Ticket validators are no longer part of a function's
//! id, so keys can be rotated while nodes run; each side checks the other with its own validators.
//! All calls between two nodes share one connection.

mod byte_pipe;
pub mod caller;
mod caller_state;
mod definition;
mod differences;
mod error;
mod handle;
pub mod handler;
pub(crate) mod loop_handler;
mod metrics;
mod outbox;
mod payload;
pub(crate) mod registry;
mod stats;
pub(crate) mod streaming_client;
mod streaming_server;
pub(crate) mod suspension;
pub(crate) mod upload_stream;
mod wait_conditions;

pub use mosaik_proto::ids::FunctionId;

pub use self::{
    caller::Caller,
    definition::{CallContext, Function, FunctionDef},
    error::{CallError, Rejection},
    handle::Functions,
    handler::Handler,
    streaming_client::Answers,
    upload_stream::{Requests, UploadError},
};

/// The status of a caller, and futures that wait for it to change.
pub mod status {
    pub use super::wait_conditions::{HandlerConditions, When};
}
