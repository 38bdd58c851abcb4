//! The decisions that protect data and mutual exclusion outside a node's event loop.
//!
//! A program's tasks ask these questions, and some need an answer while the loop is stalled. So the
//! driver runs these cores beside [`NodeCore`](crate::node::NodeCore), not through it.
//!
//! | module | decides |
//! |---|---|
//! | [`lease`] | when the holder of a lock or a job has lost it |
//! | [`expiry_check`] | when a leader may remove entries whose TTL has passed |
//! | [`holder_wait`] | how long a deletion waits for the holders of locks and ephemeral entries |
//! | [`deletion`] | whether the deletion of a group may be requested |
//! | [`closed_stores`], [`redundancy`] | which stores need this node, and which could not survive the loss of a host |
//! | [`readiness`] | whether the node can serve requests |
//!
//! Only the driver uses these types. Their enums are exhaustive, so that it must handle every output.

pub mod closed_stores;
pub mod deletion;
pub mod expiry_check;
pub mod holder_wait;
pub mod lease;
pub mod readiness;
pub mod redundancy;

use crate::core::{Core, Outbox};

/// Runs one step of a core that emits at most one output in each, and returns that output.
pub fn step_once<C: Core>(core: &mut C, env: C::Env<'_>, input: C::Event) -> Option<C::Action> {
    let mut out = Outbox::new();
    core.handle(env, input, &mut out);
    debug_assert!(out.len() <= 1, "no output is dropped");
    out.drain().next()
}
