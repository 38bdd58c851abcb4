//! Per-function metrics of callers and handlers.

use std::time::Duration;

use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};
use mosaik_proto::{
    functions::{Failure, Returned},
    ids::FunctionId,
    inspect::LOCAL_FUNCTION,
};

use crate::telemetry::{
    id_names::{HeldName, HeldTitle},
    metrics::{ByReason, NodeMetrics},
};

/// The metrics of one caller: calls, failures and latency.
#[derive(Debug)]
pub(super) struct CallerMetrics {
    _name: HeldName,
    _title: Option<HeldTitle>,
    pub(super) calls: Counter,
    /// The number of calls in flight.
    pub(super) active: Gauge,
    failed: ByReason<&'static str>,
    seconds: Histogram,
}

impl CallerMetrics {
    /// `type_path` names the function in logs, and is `None` in a zone.
    pub(super) fn new(node: &NodeMetrics, function: &FunctionId, type_path: Option<&str>) -> Self {
        let title = type_path.map(|path| HeldTitle::of_type(*function, path));
        let labels = node.topic_labels("function", function);
        let label = || labels.clone();
        let reasons = ["application", "busy", "lost", "rejected", "timeout", "unavailable"];
        Self {
            _name: HeldName::new(function),
            _title: title,
            calls: counter!("mosaik.functions.calls", &label()),
            active: gauge!("mosaik.functions.calls.active", &label()),
            failed: ByReason::new(reasons.map(|reason| (reason, reason)), |reason| {
                let [function, name, network] = label();
                let labels = [function, name, network, ("reason", reason.into())];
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
    _title: Option<HeldTitle>,
    pub(super) served: Counter,
    pub(super) failed: Counter,
    /// The number of calls that are currently running.
    pub(super) active: Gauge,
}

impl HandlerMetrics {
    /// `type_path` names the function in logs, and is `None` in a zone.
    pub(super) fn new(node: &NodeMetrics, function: &FunctionId, type_path: Option<&str>) -> Self {
        let mut metrics = Self {
            _name: HeldName::new(function),
            _title: type_path.map(|path| HeldTitle::of_type(*function, path)),
            served: Counter::noop(),
            failed: Counter::noop(),
            active: Gauge::noop(),
        };
        // Nearly every node has this handler, although its program has not asked for it.
        if *function != LOCAL_FUNCTION {
            let label = node.topic_labels("function", function);
            metrics.served = counter!("mosaik.functions.handler.served", &label);
            metrics.failed = counter!("mosaik.functions.handler.failed", &label);
            metrics.active = gauge!("mosaik.functions.handler.active", &label);
        }
        metrics
    }
}
