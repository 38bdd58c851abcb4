//! The rate limits of one class of audit lines (JSON-57).

use std::{collections::BTreeMap, time::Duration};

use super::AUDIT_TARGET;

/// The time for which the limits count.
pub(super) const WINDOW: Duration = Duration::from_secs(10);
/// The lines of one caller with the same operation, name and outcome.
const REPEATS: usize = 20;
/// The lines of one caller. It can drop all names at once.
const CALLER_LINES: usize = 300;
/// The lines beyond which a caller gets only its first.
const SHARED_LINES: usize = 1_000;
/// The callers that get a line.
const CALLERS: usize = 500;

/// Counts the lines of the current window. Dropping it reports those that were suppressed.
pub(super) struct Quota {
    class: &'static str,
    /// The uptime at which the window ends.
    end: Duration,
    lines: usize,
    callers: BTreeMap<String, Usage>,
    /// The suppressed lines of the callers that are not in the table.
    suppressed: u64,
}

#[derive(Default)]
struct Usage {
    lines: usize,
    repeats: BTreeMap<String, usize>,
    suppressed: u64,
}

impl Quota {
    pub(super) const fn new(class: &'static str) -> Self {
        Self { class, end: Duration::ZERO, lines: 0, callers: BTreeMap::new(), suppressed: 0 }
    }

    /// Counts a line, and returns true if it may be logged.
    pub(super) fn admit(&mut self, caller: &str, line: String, now: Duration) -> bool {
        if now >= self.end {
            self.report();
            self.end = now + WINDOW;
            self.lines = 0;
            self.callers.clear();
        }
        if self.callers.len() >= CALLERS && !self.callers.contains_key(caller) {
            self.suppressed += 1;
            return false;
        }
        let usage = self.callers.entry(caller.into()).or_default();
        let has_room = usage.lines == 0 || usage.lines < CALLER_LINES && self.lines < SHARED_LINES;
        if !has_room || usage.repeats.get(&line).is_some_and(|repeats| *repeats >= REPEATS) {
            usage.suppressed += 1;
            return false;
        }
        *usage.repeats.entry(line).or_default() += 1;
        usage.lines += 1;
        self.lines += 1;
        true
    }

    /// Logs how many lines of each caller were suppressed since the last report.
    pub(super) fn report(&mut self) {
        let class = self.class;
        let callers =
            self.callers.iter_mut().map(|(it, usage)| (it.as_str(), &mut usage.suppressed));
        for (caller, count) in callers.chain([("others", &mut self.suppressed)]) {
            let suppressed = std::mem::take(count);
            if suppressed > 0 {
                tracing::warn!(
                    target: AUDIT_TARGET, %caller, %class, suppressed,
                    "audit lines exceeded the rate limit"
                );
            }
        }
    }
}

impl Drop for Quota {
    fn drop(&mut self) {
        self.report();
    }
}
