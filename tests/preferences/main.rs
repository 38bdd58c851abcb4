//! Tests consumers and callers that rank their peers, on simulated paths whose latency changes.

mod callers;
mod consumers;
mod costs;
mod hangs;
mod star;
