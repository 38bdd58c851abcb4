//! Reports keys that accumulate concurrent values (EVT-41).

use std::time::Duration;

use mosaik_proto::{eventual::Content, ids::GroupId, internal::sorted::SortedMap, time::Instant};

/// The number of concurrent values of one key from which they are reported.
const MANY_VALUES: usize = 16;
/// The shortest time between two warnings, unless the number of values has doubled.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// Describes the largest conflict and its remedy, if it is large enough to report.
pub(super) fn warning(content: &Content) -> Option<String> {
    let values = Some(content.largest_conflict()).filter(|values| *values >= MANY_VALUES)?;
    Some(format!(
        "a key has {values} concurrent values, because its writers had not seen each other's \
         writes. All are kept. Await `when().synced()` before writing; one write or removal of \
         the key then replaces them all"
    ))
}

/// Limits the rate of a node's warnings, also for a collection that is reopened many times.
#[derive(Debug, Default)]
pub(super) struct WarningLimiter {
    /// The number of values in each collection's last warning, and its time. Each warning removes
    /// the entries that are older than the interval.
    warned: SortedMap<GroupId, (usize, Instant)>,
}

impl WarningLimiter {
    /// Returns true if a warning is due now that the largest conflict has grown to `values`.
    pub(super) fn is_due(&mut self, id: GroupId, values: usize, now: Instant) -> bool {
        let is_recent = |at: Instant| now.since(at) < WARNING_INTERVAL;
        let repeats = |&(before, at): &(usize, Instant)| values < 2 * before && is_recent(at);
        let due = values >= MANY_VALUES && !self.warned.get(&id).is_some_and(repeats);
        if due {
            self.warned.retain(|_, (_, at)| is_recent(*at));
            self.warned.insert(id, (values, now));
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evt_41_a_warning_repeats_when_the_values_double_or_after_the_interval() {
        let (mut limiter, start) = (WarningLimiter::default(), Instant::ZERO);
        let [one, other] = [1, 2].map(|byte| GroupId::from_bytes([byte; 32]));
        let warned: Vec<_> = (0..200).filter(|it| limiter.is_due(one, *it, start)).collect();
        assert_eq!(warned, [16, 32, 64, 128]);
        assert!(limiter.is_due(other, 16, start));
        let due = [201, 202].map(|values| limiter.is_due(one, values, start + WARNING_INTERVAL));
        assert_eq!((due, limiter.warned.len()), ([true, false], 1));
    }
}
