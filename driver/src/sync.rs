//! Runtime-neutral queues and notifications between handles and the event loop. None blocks a
//! thread.

pub(crate) mod blocked_senders;
pub(crate) mod broadcast;
pub(crate) mod budget;
pub(crate) mod buffer_pool;
pub(crate) mod event_source;
mod first_uses;
pub(crate) mod framing;
pub(crate) mod inbox;
pub(crate) mod loop_monitor;
pub(crate) mod multipart_result;
pub(crate) mod peer_condition;
pub(crate) mod primitives;
pub(crate) mod ready_set;
pub(crate) mod receipts;
pub(crate) mod receive_queue;
pub(crate) mod replica_use;
pub(crate) mod reply;
pub(crate) mod scheduler;
pub(crate) mod send_memory;
pub(crate) mod send_queue;
pub(crate) mod spin_guard;

pub(crate) use futures_channel::oneshot;
pub(crate) use mosaik_os::internal::watch;

/// COL-54: for this long after a replica was opened, only a program that has waited for it can read it.
/// A read directly after `new` would otherwise race with the event loop, and fail only in production.
pub(crate) const READ_AFTER_OPEN: std::time::Duration = std::time::Duration::from_millis(10);
