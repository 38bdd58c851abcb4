//! Reports when collateral expires, in a gauge and in the log.

use std::time::Duration;

use metrics::{Gauge, gauge};
use mosaik_proto::{internal::Hex, tickets::Expiration, time::UnixMillis};

/// How long before its expiry collateral causes warnings.
const WARN_BEFORE: Duration = Duration::from_secs(7 * 24 * 3600);
/// The interval between warnings.
const WARN_INTERVAL: Duration = Duration::from_secs(3600);
/// The interval between updates of the gauges, which reaches a recorder that was installed late.
const UPDATE_INTERVAL: Duration = Duration::from_secs(60);

/// The gauges of a collateral store, and the times of its last reports.
#[derive(Default)]
pub(super) struct ExpiryMonitor {
    /// The version of the store that was last reported.
    version: u64,
    updated: Option<UnixMillis>,
    warned: Option<UnixMillis>,
    /// The first expiry after the last report, which is logged without waiting for an interval.
    next_expiry: Option<UnixMillis>,
    /// A series is exported only while it has a handle.
    gauges: Vec<Gauge>,
}

impl ExpiryMonitor {
    /// Reports the expiry time of each FMSPC, if the store has changed or a report is due.
    pub(super) fn report(
        &mut self,
        version: u64,
        now: UnixMillis,
        expiries: impl FnOnce() -> Vec<([u8; 6], UnixMillis)>,
    ) {
        let changed = std::mem::replace(&mut self.version, version) != version
            || self.next_expiry.is_some_and(|at| at <= now);
        let due = |last: Option<UnixMillis>, interval: Duration| {
            changed
                || last.is_none_or(|last| Duration::from_millis(last.0.abs_diff(now.0)) >= interval)
        };
        if !due(self.updated, UPDATE_INTERVAL) {
            return;
        }
        self.updated = Some(now);
        let expiries = expiries();
        self.next_expiry = expiries.iter().map(|(_, until)| *until).filter(|at| *at > now).min();
        let gauges = expiries.iter().map(|(fmspc, until)| {
            let gauge =
                gauge!("mosaik.tdx.collateral.expiry.seconds", "fmspc" => Hex(fmspc).to_string());
            gauge.set((until.0 / 1_000) as f64);
            gauge
        });
        self.gauges = gauges.collect();
        if due(self.warned, WARN_INTERVAL) {
            for (fmspc, until) in expiries {
                if Duration::from_millis(until.0.saturating_sub(now.0)) <= WARN_BEFORE {
                    self.warned = Some(now);
                    warn(fmspc, until, now);
                }
            }
        }
    }
}

fn warn(fmspc: [u8; 6], until: UnixMillis, now: UnixMillis) {
    let (fmspc, Expiration::At(at)) = (Hex(&fmspc), Expiration::at(until)) else { return };
    let renew = format!("renew it with `mosaik tdx collateral --fmspc {fmspc} --output FILE`");
    if until <= now {
        tracing::error!(%fmspc, "TDX collateral expired at {at}, so tickets are rejected; {renew}");
    } else {
        let hours_left = (until.0 - now.0) / 3_600_000;
        tracing::warn!(%fmspc, hours_left, "TDX collateral expires at {at}; {renew}");
    }
}
