//! Tests of JSON access. All but `runtimes` run in the simulator.

#![allow(clippy::unwrap_used, reason = "the helpers of tests may panic")]

mod access;
mod administration;
mod audience;
mod audit;
mod callers;
mod collections;
mod conditions;
mod costs;
mod delegates;
mod deleted;
mod failover;
mod hedging;
mod imports;
mod input;
mod keys;
mod listings;
mod locks;
mod lost_members;
mod members;
mod memory;
mod names;
mod pauses;
mod queues;
mod retries;
mod rights;
mod runtimes;
mod shapes;
mod streams;
mod support;
mod surrogates;
mod tickets;
mod transactions;
mod typed;
mod unknown_outcomes;
mod watches;
mod workers;
