//! Monitors networks: joins them as a guest (a monitoring client) and polls their nodes for
//! reports.

mod clients;
#[cfg(feature = "sim")]
mod demo;
mod poller;
mod reports;
mod retention;
mod trend;

#[cfg(feature = "sim")]
pub(crate) use self::demo::Demo;
pub(crate) use self::{
    clients::Clients,
    reports::{NetworkReports, NodeRecord, State},
    trend::{MIN_PROBLEM_MS, Trend},
};
