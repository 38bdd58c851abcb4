//! What the other mosaik crates need of this one. Not a stable API.

pub use crate::safety::{
    closed_stores, deletion, expiry_check, holder_wait, lease, readiness, redundancy, step_once,
};
