//! Consumers receive no more than they gave credit for.
//!
//! Judged from outside: what was delivered through a subscription and not yet consumed is within
//! the consumer's window. With half the window's bytes free, one item above what is left may come
//! (STR-06).

use mosaik_proto::{
    ids::ConsumerId,
    internal::sorted::{SortedMap, SortedSet},
    limits,
};

use super::{Place, order::Arrived};
use crate::net::Process;

#[derive(Clone, Copy, Debug, Default)]
struct Account {
    delivered: (u64, u64),
    consumed: (u64, u64),
}

/// Compares what waits in each subscription with its window.
#[derive(Debug, Default)]
pub struct Credit {
    windows: SortedMap<(Process, ConsumerId), (u64, u64)>,
    accounts: SortedMap<Place, Account>,
    most: (u64, u64),
    /// Processes that have had a path on which default windows may grow.
    distant: SortedSet<Process>,
}

impl Credit {
    /// The most items and bytes that ever waited in one subscription.
    #[must_use]
    pub const fn most(&self) -> (u64, u64) {
        self.most
    }

    /// A consumer was opened with this window.
    pub fn opened(&mut self, consumer: (Process, ConsumerId), items: u64, bytes: u64) {
        self.windows.insert(consumer, (items, bytes));
    }

    /// Records a round-trip time that a process measured.
    pub fn measured(&mut self, process: Process, rtt: std::time::Duration) {
        if rtt >= limits::LONG_PATH_RTT {
            self.distant.insert(process);
        }
    }

    /// Records the total number of items and bytes that the application has consumed.
    pub fn consumed(&mut self, place: Place, items: u64, bytes: u64) {
        self.accounts.entry(place).or_default().consumed = (items, bytes);
    }

    /// Items arrive.
    ///
    /// # Errors
    /// If they exceed the window.
    pub fn delivered(&mut self, place: Place, items: &[Arrived]) -> Result<(), String> {
        let window = self.windows.get(&(place.process, place.consumer));
        let (max_items, max_bytes) =
            *window.ok_or_else(|| format!("{place:?}: items for a consumer that is not open"))?;
        let (batch, last) = (items.len(), items.last().map_or(0, |item| item.size as u64));
        let account = self.accounts.entry(place).or_default();
        // WIN-03: on a long path the default window grows, at most to what the application has taken.
        let default = (max_items, max_bytes) == (limits::WINDOW_ITEMS, limits::WINDOW_BYTES);
        let (max_items, max_bytes) = if default && self.distant.contains(&place.process) {
            let item = max_bytes / max_items;
            let bytes = (account.consumed.1 + account.consumed.0 * item)
                .clamp(max_bytes, limits::WINDOW_BYTES_MAX);
            (bytes / item, bytes)
        } else {
            (max_items, max_bytes)
        };
        account.delivered.0 += items.len() as u64;
        account.delivered.1 += items.iter().map(|item| item.size as u64).sum::<u64>();
        let waiting = |all: u64, taken: u64| {
            all.checked_sub(taken).ok_or("more was consumed than was delivered")
        };
        let items = waiting(account.delivered.0, account.consumed.0)?;
        let bytes = waiting(account.delivered.1, account.consumed.1)?;
        self.most = (self.most.0.max(items), self.most.1.max(bytes));
        // An item alone in its batch may come on top of at most half a window.
        let alone = items == 1 || batch == 1 && bytes - last <= max_bytes - max_bytes.div_ceil(2);
        if items > max_items || (bytes > max_bytes && !alone) {
            return Err(format!(
                "{place:?}: {items} items, {bytes} B wait in a window of {max_items}, {max_bytes} B"
            ));
        }
        Ok(())
    }
}
