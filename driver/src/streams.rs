//! Streams (pub/sub): typed items from producers to consumers, with flow control.
//!
//! Every wait is level-triggered: it checks the current state, so it can miss only a condition that
//! was met briefly between two polls.
//!
//! # Compared with mosaik 0.4.2
//!
//! Programs written for that version compile. Rarely used parts differ where the old shape named a
//! runtime or could not keep its promise:
//!
//! | there | here | because |
//! |---|---|---|
//! | `send` and the `Sink` may fail with `Full` | only `try_send` does | back-pressure is waiting |
//! | a full queue drops the newest datum | the producer waits ([`StreamKind::Lossless`]), or the consumer skips, numbered ([`StreamKind::Lossy`]) | losses could not be detected |
//! | `with_undelivered_sink(UnboundedSender)` | a function; `move \|datum\| drop(sender.send(datum))` is the old one | no queue without a bound, no runtime's channel |
//! | `ChannelInfo::state_watcher()` | [`ChannelInfo::state`] is live, [`ChannelInfo::disconnected`] and the handles' `events()` wait | a watch channel is a runtime's |
//! | `streams::Config`, the crate `backoff` | [`Backoff`] on each consumer's builder | a policy object that is cloned keeps its old start |
//! | `ActiveChannelsMap` | `consumers()`, `producers()` | an immutable map in the public face |
//! | `ProducerConfig::stream_id` and the like | the fields of [`ProducerConfig`], [`ConsumerConfig`] | they are the core's |
//! | `TryRecvError` of tokio | [`consumer::TryRecvError`], same variants | no runtime |
//! | conditions see the peer as it was when it subscribed | as it is now | tags come and go |
//! | the uptime goes on while reconnecting | `None` until it is connected | as documented there |
//!
//! This version adds stream kinds, [`Replay`], buffer and window sizes, [`EndReason`], [`Lag`], and gaps and
//! restarts as [`StreamEvent`]s.

pub mod consumer;
mod corridor;
mod dead_letter;
mod defaults;
pub(crate) mod drain;
mod error;
mod event;
mod handle;
mod item_type;
mod job_queue;
pub(crate) mod loop_handler;
pub mod producer;
mod queue_sampler;
pub(crate) mod registry;
mod stall_log;
pub(crate) mod subscriptions;
pub(crate) mod undelivered;
pub(crate) mod wait_conditions;
pub mod worker;

pub use mosaik_proto::{
    ids::StreamId,
    streams::{
        Backoff, ConsumerConfig, Criteria, DeadLetterReason, EndReason, Predicate, ProducerConfig,
        Replay, State, StreamKind,
    },
};

pub use self::{
    corridor::{Corridor, CorridorError},
    dead_letter::DeadLetter,
    defaults::Config,
    handle::{StreamDef, Streams},
    subscriptions::{ChannelInfo, Lag, Stats, StreamEvent},
    wait_conditions::{ChannelConditions, When},
};

/// Other paths of items of this module.
#[doc(hidden)]
pub mod status {
    pub use mosaik_proto::streams::{EndReason, State};

    pub use super::wait_conditions::{ChannelConditions, When};
    pub use crate::streams::subscriptions::{ChannelInfo, Lag, Stats};
}
