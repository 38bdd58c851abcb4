//! Monitors networks: joins them as a guest (a monitoring client) and polls their nodes for
//! reports.

mod clients;
mod demo;
mod poller;
mod reports;
mod trend;

pub(crate) use self::{
    clients::Clients,
    demo::Demo,
    reports::{NetworkReports, NodeRecord, State},
    trend::{MIN_PROBLEM_MS, Trend},
};
