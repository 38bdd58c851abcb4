//! The locks that `watch.rs` must use instead of those in `std`. The `loom` package compiles that file
//! with its own `primitives` module (docs/internals/loom.md).

pub(crate) use std::sync::{Mutex, MutexGuard, PoisonError};
