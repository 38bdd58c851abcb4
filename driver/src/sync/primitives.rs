//! The locks, atomics and wakers that this folder must use instead of those in `std`. The `loom`
//! package compiles these files with its own `primitives` module, to check every interleaving of the real
//! code (docs/internals/loom.md).

pub(crate) use std::sync::{
    Mutex, MutexGuard,
    atomic::{AtomicBool, AtomicUsize, Ordering},
};

pub(crate) use futures_util::task::AtomicWaker;
