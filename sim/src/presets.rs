//! The predefined scenarios of level 2.

mod checked_streams;
mod collections;
mod endings;
mod functions;
mod groups;
mod lifecycle;
mod orders;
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
