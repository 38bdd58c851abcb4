//! Tests of logs, metrics and traces. These are process-wide, so each test runs in its own process.

mod clock_skew;
mod dashboard;
mod groups;
mod prometheus;
mod stream_logs;
mod traces;
