//! Per-function metrics of callers and handlers.

use std::time::Duration;

use metrics::{Counter, Gauge, Histogram, SharedString, counter, gauge, histogram};
use mosaik_proto::{
    Short,
    functions::{Failure, Returned},
    ids::FunctionId,
};

use crate::telemetry::{
    id_names::HeldName,
    metrics::{ByReason, NodeMetrics},
};

/// The metrics of one caller: calls, failures and latency.
#[derive(Debug)]
pub(super) struct CallerMetrics {
    _name: HeldName,
    pub(super) calls: Counter,
    /// The number of calls in flight.
    pub(super) active: Gauge,
    failed: ByReason<&'static str>,
    seconds: Histogram,
}

impl CallerMetrics {
    pub(super) fn new(node: &NodeMetrics, function: &FunctionId) -> Self {
        let label = || labels(node, function);
        let reasons = ["application", "busy", "lost", "rejected", "timeout", "unavailable"];
        Self {
            _name: HeldName::new(function),
            calls: counter!("mosaik.functions.calls", &label()),
            active: gauge!("mosaik.functions.calls.active", &label()),
            failed: ByReason::new(reasons.map(|reason| (reason, reason)), |reason| {
                let [function, network] = label();
                let labels = [function, network, ("reason", reason.into())];
                counter!("mosaik.functions.calls.failed", &labels)
            }),
            seconds: histogram!("mosaik.functions.call.seconds", &label()),
        }
    }

    /// Counts a call that has ended.
    pub(super) fn ended(&self, result: &Result<Returned, Failure>, took: Duration) {
        self.seconds.record(took.as_secs_f64());
        let reason = match result {
            Ok(Returned::Ok(_)) => return,
            Ok(Returned::Err(_)) => "application",
            Err(Failure::Busy) => "busy",
            Err(Failure::Rejected(_) | Failure::Aborted(_) | Failure::Denied(_)) => "rejected",
            Err(Failure::OtherType(_)) => "rejected",
            Err(Failure::Timeout) => "timeout",
            Err(Failure::Unavailable | Failure::NotAdmitted(_)) => "unavailable",
            Err(_) => "lost",
        };
        self.failed.of(&reason).increment(1);
    }
}

/// The metrics of one handler: served, failed and running calls.
#[derive(Debug)]
pub(super) struct HandlerMetrics {
    _name: HeldName,
    pub(super) served: Counter,
    pub(super) failed: Counter,
    /// The number of calls that are currently running.
    pub(super) active: Gauge,
}

impl HandlerMetrics {
    pub(super) fn new(node: &NodeMetrics, function: &FunctionId) -> Self {
        let label = labels(node, function);
        Self {
            _name: HeldName::new(function),
            served: counter!("mosaik.functions.handler.served", &label),
            failed: counter!("mosaik.functions.handler.failed", &label),
            active: gauge!("mosaik.functions.handler.active", &label),
        }
    }
}

fn labels(node: &NodeMetrics, function: &FunctionId) -> [(&'static str, SharedString); 2] {
    let function = Short(function).to_string().into();
    [("function", function), ("network", node.network.clone())]
}
