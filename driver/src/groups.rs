//! Groups (Raft clusters): nodes that replicate a state machine by agreeing on one order of
//! commands.
//!
//! Implement [`StateMachine`], join a group with [`Groups::with_key`], then write with
//! [`Group::execute`] and read with [`Group::query`]. [`Groups::singleton`] runs a task on one node
//! at a time, and [`Admin`] operates a running group.
//!
//! # Internals
//!
//! A write is proposed, appended to the leader's log, committed by a quorum and applied by every
//! member.
//!
//! ```text
//!   Group handles                         event loop                     store thread
//!   ─────────────                         ──────────                     ────────────
//!   execute ──► command queue ──► Input::Execute ─┐
//!   query ────► read queue ─────► Input::Read     ├─► core ─► Persist ─► append, fsync
//!   transfer ─► admin requests ─► Input::…      ──┘    │  ▲                  │
//!                   ▲                                  │  └─── Persisted ────┘
//!                   │ outcomes, in order               ▼
//!        executor (task or thread) ◄─── jobs ◄─── Apply, Outcome, ReadReady, …
//!               └ owns the state machine ───────► Input::Applied
//! ```
//!
//! | module | job |
//! |---|---|
//! | `client` | queues and batches this node's writes, reads and admin requests, and completes their futures |
//! | `apply` | runs the state machine outside the event loop, inside `catch_unwind` |
//! | `persist` | passes log writes and snapshots to the [`storage`](crate::storage) thread |
//! | `member` | holds the state that a group's handles share with the event loop |
//! | `registry` | lists the groups that this node has joined |
//! | `loop_handler` | moves inputs and outputs between the members and the protocol core |
//!
//! Callers encode their commands directly into the next batch. A batch has a fixed cost on every
//! member, so the event loop briefly delays a small one while more commands are expected. All reads
//! of one turn of the loop share one round of messages.

pub(crate) mod admin;
mod apply;
pub(crate) mod audit;
pub(crate) mod builder;
pub(crate) mod client;
mod config;
#[doc(hidden)]
pub mod control;
mod defaults;
mod diskless_voters;
mod error;
pub(crate) mod group;
mod join;
mod loaded_reads;
pub(crate) mod loop_handler;
pub(crate) mod maintenance;
pub(crate) mod member;
mod member_connections;
mod noop;
pub(crate) mod persist;
pub(crate) mod registry;
mod retire;
pub(crate) mod sessions;
mod shutdown_audit;
mod singleton;
mod state_machine;
mod state_sync;
pub(crate) mod wait_conditions;

pub use mosaik_proto::{
    groups::{
        Awaited, Blocked, ConsensusConfig, ConsensusConfigBuilder, Cursor, GroupKey, Index,
        IndexRange, InvalidTiming, Member, MissingSeeds, Notice, OperatorError, Rejection, Status,
        StoreFault,
    },
    ids::GroupId,
    raft::{Founders, Lag, Lineage, LogIndex, ReplicaId, Role, StorageId, Term},
    time::Instant,
};

pub use self::{
    admin::{Admin, RetireNodeError},
    audit::DataAtRisk,
    builder::{FoundersArg, GroupBuilder, Groups},
    client::{
        call::{Call, CallError, CallFuture},
        deadline::{WithDeadline, with_deadline},
        execute::{ExecuteFuture, ExecuteManyFuture},
        query::{QueryFuture, QueryResultAt},
        read_barrier::SyncError,
    },
    config::GroupConfig,
    defaults::Config,
    error::{CommandError, QueryError},
    group::{Consistency, Group},
    maintenance::{Here, Upkeep},
    member_connections::{Bond, Bonds},
    noop::NoOp,
    retire::RetireError,
    state_machine::{
        Answering, ApplyContext, Command, Image, LeadershipPreference, StateMachine, StateSync,
    },
    state_sync::{LogReplaySync, SnapshotMachine, SnapshotSync},
    wait_conditions::{CursorWatcher, GroupFuture, When},
};
pub(crate) use self::{
    client::{
        caller::WriteLoad,
        wake_batch::WakeBatch,
        write_scope::{Mark, QueueState, UnsentWrite, WriteOrigin, WriteScope},
    },
    sessions::drain::Stopping,
};
pub use crate::storage::{InMemoryLogStore, LogStore, Wal};
