//! Groups as applications see them: members that agree on one order of commands.
//!
//! ```text
//!   Group handles                          event loop                       store thread
//!   ─────────────                          ──────────                       ────────────
//!   execute ──► calls (lane, waiters) ──► Input::Execute ─┐
//!   query ────► reads (one per turn) ───► Input::Read     ├─► core ─► Persist ─► writes, syncs
//!   transfer … ► requests ──────────────► Input::…        │    │  ▲               │
//!                    ▲                                         │  └── Persisted ──┘
//!                    │ outcomes, in order                      ▼
//!         executor: a task or thread a group ◄── jobs ◄── Apply, Outcome, ReadReady, …
//!                └ owns the machine ──────► Input::Applied
//! ```
//!
//! - A *cell* (`cell.rs`) is one group as its handles and the loop share it. Its parts know nothing of it,
//!   nor of each other unless the table says so:
//!
//! | part | holds | tells |
//! |---|---|---|
//! | `outgoing.rs` | reports and requests for the core | the loop, by the group's id in its inbox |
//! | `view.rs` | what handles see and wait for | them |
//! | `handles.rs` | the number of handles of each kind | the cell, whether the member votes and stays |
//! | `monitor.rs` | the problem that was last logged | the log |
//! | `callers.rs` | commands, reads and requests that wait | who waits; `outgoing` |
//! | `store.rs` | tasks for the store's thread | the thread; its reports come back through `reports.rs` |
//! | `snapshots.rs` | snapshots on their way | `store`, `jobs`, `outgoing` |
//! | `jobs.rs` | what the executor has to do, in order | the executor |
//!
//! - Commands are encoded by the caller into the batch that the loop takes next (`commands.rs`). The loop
//!   leaves a batch to grow while callers come back, and while more is under way than in it: a word
//!   on that comes soon, and each batch costs all members the same however small it is.
//! - A future finds its outcome in an answer of its own. Outcomes come as ranges, and those who wait
//!   are woken together.
//! - Reads of one turn share one question to the core, and so one round of messages (`reads.rs`).
//! - The executor carries out what concerns the machine, in order (`runner.rs`, on the machine in `hosted.rs`). Everything that is the
//!   application's runs there or for the caller of a query, never in the loop, and inside `catch_unwind`.
//!   What is not known to be quick has a thread (`executor.rs`, `workshop.rs`).
//! - The store has a thread of its own ([`storage`](crate::storage)); reports come back as inputs.

mod admin;
mod alarms;
mod answers;
mod barrier;
mod bonds;
pub(crate) mod builder;
mod callers;
mod calling;
mod cell;
mod commands;
#[doc(hidden)]
pub mod control;
mod crowd;
mod durability;
mod encoding;
mod error;
mod execute;
mod executor;
mod former;
mod futures;
mod group;
mod handles;
mod hosted;
mod jobs;
pub(crate) mod label;
mod machine;
pub(crate) mod metrics;
mod monitor;
mod noop;
mod outgoing;
mod pace;
mod panics;
pub(crate) mod place;
mod presence;
mod problem;
mod reads;
pub(crate) mod registry;
mod reports;
mod retire;
mod runner;
mod settings;
pub(crate) mod side;
mod singleton;
mod site;
mod slice;
mod snapshots;
mod state_sync;
mod store;
mod upkeep;
mod versions;
mod view;
mod when;
mod workshop;

pub use mosaik_proto::{
    groups::{
        Blocked, ConsensusConfig, Cursor, GroupKey, Index, IndexRange, InvalidTiming, Member,
        MissingSeeds, Notice, OperatorError, Rejection, Status, StoreFault,
    },
    ids::GroupId,
    raft::{Founders, Lag, Lineage, LogIndex, Role, Seat, SeatId, Term},
    time::Instant,
};

pub use self::{
    admin::{Admin, RetireNodeError},
    barrier::SyncError,
    bonds::{Bond, Bonds},
    builder::{FoundersArg, GroupBuilder, Groups},
    calling::{Call, CallError, CallFuture},
    error::{CommandError, QueryError},
    execute::{ExecuteFuture, ExecuteManyFuture},
    futures::{QueryFuture, QueryResultAt},
    group::{Consistency, Group},
    machine::{
        Answering, ApplyContext, Command, Image, LeadershipPreference, StateMachine, StateSync,
    },
    noop::NoOp,
    retire::RetireError,
    settings::GroupConfig,
    state_sync::{LogReplaySync, SnapshotMachine, SnapshotSync},
    upkeep::{Here, Upkeep},
    when::{CursorWatcher, GroupFuture, When},
};
#[doc(hidden)]
pub use self::{commands::UnsentWrite, versions::Versioned};
pub use crate::storage::{InMemoryLogStore, LogStore, Wal};
