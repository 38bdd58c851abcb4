//! The application cannot stop its node by accident, and learns when the node does not run.

mod polling;
mod reentrancy;
mod stalls;
mod stopped;
mod yielding;
