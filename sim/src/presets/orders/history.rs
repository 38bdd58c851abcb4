//! What workers and readers were told, and the checks of it against the store's content. The
//! cluster's ledger has the pushes.

use std::collections::BTreeSet;

use mosaik_proto::{internal::sorted::SortedMap, time::Instant};
use serde::{Deserialize, Serialize};

use crate::{cluster::Outcome, net::HostId};

/// The payload of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Order {
    pub(super) id: u64,
    /// The order key.
    pub(super) customer: Option<u8>,
    /// True if workers reject the order until it is revived.
    pub(super) invalid: bool,
}

/// What a worker writes together with its confirmation. It also names a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Effect {
    pub(super) order: u64,
    pub(super) token: u64,
}

/// An item that a reader of the log received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Read {
    Entry { offset: u64, order: u64 },
    Trimmed { through: u64 },
}

#[derive(Debug, Default)]
pub(super) struct History {
    /// The time at which the delay of each order ends.
    due: SortedMap<u64, Instant>,
    deliveries: SortedMap<Effect, Delivery>,
    pub(super) late_confirmations: usize,
    /// The reads of each host. A host's reader resumes where it stopped, also after a restart.
    reads: SortedMap<HostId, Vec<Read>>,
    /// The tokens with which the lock was acquired.
    tokens: BTreeSet<u64>,
}

#[derive(Debug)]
struct Delivery {
    at: Instant,
    /// The job's count of its deliveries.
    number: u32,
    confirmation: Outcome,
    /// The time until which the worker postponed the job.
    postponed: Option<Instant>,
}

impl History {
    pub(super) fn placed(&mut self, order: u64, due: Instant) {
        self.due.insert(order, due);
    }

    pub(super) fn delivered(&mut self, it: Effect, number: u32, at: Instant) -> Result<(), String> {
        let due = self.due[&it.order];
        if at < due {
            return Err(format!("{it:?} was delivered {:?} before its delay ended", due.since(at)));
        }
        let delivery = Delivery { at, number, confirmation: Outcome::Refused, postponed: None };
        let earlier = self.deliveries.insert(it, delivery);
        earlier.map_or(Ok(()), |_| Err(format!("{it:?} was delivered twice with one token")))
    }

    pub(super) fn confirmed(&mut self, delivery: Effect, outcome: Outcome) {
        self.deliveries.entry(delivery).and_modify(|it| it.confirmation = outcome);
    }

    pub(super) fn postponed(&mut self, delivery: Effect, until: Instant) {
        self.deliveries.entry(delivery).and_modify(|it| it.postponed = Some(until));
    }

    pub(super) fn read(&mut self, host: HostId, read: Read) {
        self.reads.entry(host).or_default().push(read);
    }

    /// The offset after which the reader of a host resumes.
    pub(super) fn position(&self, host: HostId) -> Option<u64> {
        let (Read::Entry { offset, .. } | Read::Trimmed { through: offset }) =
            self.reads.get(&host)?.last()?;
        Some(*offset)
    }

    pub(super) fn locked(&mut self, token: u64) -> Result<(), String> {
        let is_new = self.tokens.insert(token);
        is_new.then_some(()).ok_or_else(|| format!("the lock's token {token} has two holders"))
    }

    /// Checks which deliveries have had an effect, once no job is left.
    pub(super) fn check_effects(&self, effects: &[Effect]) -> Result<(), String> {
        let by_order: SortedMap<_, _> = effects.iter().map(|it| (it.order, *it)).collect();
        for (it, delivery) in &self.deliveries {
            let effect = by_order.get(&it.order);
            let is_permitted = match delivery.confirmation {
                Outcome::Acknowledged => effect == Some(it),
                Outcome::Refused | Outcome::DiskFull => effect != Some(it),
                Outcome::Unknown => true,
            };
            // Only the last delivery of a job can confirm it.
            if !is_permitted || effect < Some(it) {
                return Err(format!("{it:?} has {delivery:?}, but the effect {effect:?}"));
            }
        }
        Ok(())
    }

    /// Checks consecutive deliveries of each job. Call it before a revival resets their count.
    pub(super) fn check_redeliveries(&self) -> Result<(), String> {
        let pairs = self.deliveries.iter().zip(self.deliveries.iter().skip(1));
        for ((it, first), (_, next)) in pairs.filter(|(a, b)| a.0.order == b.0.order) {
            if next.number <= first.number || first.postponed > Some(next.at) {
                return Err(format!("{it:?} has {first:?}, and was followed by {next:?}"));
            }
        }
        Ok(())
    }

    /// Checks that each reader got the entries of `log` in order, and was told of exactly the gaps
    /// that it has. `log` has the offset and the order of every entry that was appended.
    pub(super) fn check_reads(&self, log: &[(u64, u64)]) -> Result<(), String> {
        for (host, reads) in &self.reads {
            // A reader without a position starts at the oldest entry, whichever that is.
            let mut next = None;
            for read in reads {
                let at = log.iter().position(|entry| match *read {
                    Read::Entry { offset, order } => *entry == (offset, order),
                    Read::Trimmed { through } => entry.0 == through,
                });
                let is_gap = matches!(read, Read::Trimmed { .. });
                if at.is_none() || (next.is_some() && at != next && !(is_gap && at > next)) {
                    let expected = next.map(|next| log.get(next));
                    return Err(format!("{host} read {read:?}, but {expected:?} was next"));
                }
                next = at.map(|at| at + 1);
            }
        }
        Ok(())
    }

    pub(super) fn redeliveries(&self) -> usize {
        self.deliveries.values().filter(|delivery| delivery.number > 1).count()
    }

    pub(super) fn gaps(&self) -> usize {
        self.reads.values().flatten().filter(|read| matches!(read, Read::Trimmed { .. })).count()
    }

    pub(super) fn locks(&self) -> usize {
        self.tokens.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_stale_and_refused_confirmations_are_found() {
        let mut history = History::default();
        let order = 1;
        history.placed(order, Instant::ZERO);
        let [first, second] = [5, 9].map(|token| Effect { order, token });
        for (number, delivery) in (1..).zip([first, second]) {
            assert_eq!(history.delivered(delivery, number, Instant::ZERO), Ok(()));
            history.confirmed(delivery, Outcome::Unknown);
        }
        assert_eq!(history.check_effects(&[second]), Ok(()));
        for effects in [&[][..], &[first]] {
            assert!(history.check_effects(effects).is_err(), "{effects:?}");
        }
        history.confirmed(second, Outcome::Refused);
        assert!(history.check_effects(&[second]).is_err());
    }

    #[test]
    fn silent_and_false_gaps_are_found() {
        let accepts = |reads: &[Read]| {
            let mut history = History::default();
            reads.iter().for_each(|read| history.read(HostId(0), *read));
            history.check_reads(&[(10, 1), (20, 2), (30, 3)]).is_ok()
        };
        let [one, two, three] = [1, 2, 3].map(|order| Read::Entry { offset: order * 10, order });
        let gap = |through| Read::Trimmed { through };
        assert!(accepts(&[two, three]) && accepts(&[one, gap(20), three]));
        assert!(!accepts(&[one, three]) && !accepts(&[one, gap(10), two]) && !accepts(&[one, one]));
    }
}
