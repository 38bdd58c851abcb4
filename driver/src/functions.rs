//! Functions: typed calls to whoever serves them, without an address.
//!
//! ```no_run
//! # async fn example(network: &mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
//! // On any node, and on as many as you like:
//! let handler = network
//!     .functions()
//!     .handler()
//!     .with_function_id("double")
//!     .serve(|n: u64, _| async move { Ok::<_, ()>(2 * n) })?;
//!
//! // On any other:
//! let double = network.functions().caller::<u64, u64, ()>().with_function_id("double").build();
//! assert_eq!(double.call(21).await?, 42);
//! # Ok(())
//! # }
//! ```
//!
//! A call goes to the handler from which the answer is expected first, by the answers before and by the calls that are
//! under way. If that one refuses it or is lost, the next one gets it. The function's own error is an answer: nobody else
//! is asked then.
//!
//! # Once or more
//!
//! A handler that is lost with a call may have run it, and the next one runs it again. Where that matters use
//! [`Caller::call_once`]: a retry with the same key does not run again, and [`CallError::may_have_run`] says what is not known.
//!
//! # Compared with mosaik 0.4.2
//!
//! Programs written for that version compile. Validators of tickets are no part of a function's id any more, so keys may
//! change while nodes run; each end judges the other by its own. All calls of two nodes share one link.

mod answers;
pub mod caller;
mod cell;
mod definition;
mod error;
mod flow;
mod handle;
pub mod handler;
mod metrics;
mod outbox;
pub(crate) mod registry;
mod requests;
pub(crate) mod side;
mod stats;
mod streamed;
mod when;

pub use mosaik_proto::ids::FunctionId;

pub use self::{
    answers::Answers,
    caller::Caller,
    definition::{CallContext, Function, FunctionDef},
    error::{CallError, Rejection},
    handle::Functions,
    handler::Handler,
    requests::{Requests, UploadError},
};

/// States of callers, and futures that wait for them.
pub mod status {
    pub use super::when::{HandlerConditions, When};
}
