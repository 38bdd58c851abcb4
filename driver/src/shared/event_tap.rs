//! Taps, which show events and actions of a node to tests and simulators.

use std::fmt;

use mosaik_proto::{
    node::{Action, Event},
    time::Now,
};

/// Sees every event and every action of a node, in order and inside the event loop. A tap must not
/// call handles of the node.
pub trait Tap: fmt::Debug + Send + Sync {
    /// Called before the node handles `event`.
    fn event(&self, now: Now, event: &Event);

    /// Called when the node emits `action`, before the driver executes it.
    fn action(&self, now: Now, action: &Action);
}
