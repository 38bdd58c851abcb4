//! The predefined scenarios of level 2. Each is a workload on a [`Cluster`](crate::Cluster), with the
//! faults of a [`Swarm`](crate::Swarm) or a script, and the oracles of one feature.
//!
//! Their oracles are stricter than those of [`Product`](crate::Product), which have to allow for an
//! operator who deletes and restores data at any time.

mod checked_streams;
mod collections;
mod endings;
mod functions;
mod groups;
mod lifecycle;
mod orders;
mod settings;
mod streams;
mod workers;

pub use self::{
    collections::{Collections, CollectionsReport},
    endings::{Ending, Endings, EndingsReport},
    functions::{CallCounts, CallCut, Functions, FunctionsReport},
    groups::{Groups, GroupsReport},
    lifecycle::{Lifecycle, LifecycleReport, Step},
    orders::{Orders, OrdersReport},
    streams::{Report, Scenario},
    workers::{Workers, WorkersReport},
};
