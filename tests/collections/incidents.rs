//! Failures that other queues and logs have had, recreated in virtual time.

mod log;
mod queue;
mod site;
