//! The memory that a node holds besides its content, and which of it is given up first (MEM-25 to MEM-27).

use alloc::vec::Vec;

use crate::support::sorted::{self, SortedMap};

/// What readers may hold however little memory is left. One that keeps up needs no more.
const READERS_LEAST_BYTES: u64 = 1024 * 1024;
/// What histories may hold however little memory is left.
const HISTORIES_LEAST_BYTES: u64 = 512 * 1024;
/// The part of a log's tail that is never evicted, for members that are a moment behind.
const TAIL_KEPT_BYTES: u64 = 16 * 1024;
/// The least change of a size that is reported.
const STEP_BYTES: u64 = 2 * 1024;

/// The charges of one node, and the budget that they share.
#[derive(Debug, Default)]
pub struct Charges {
    last_id: u64,
    charges: SortedMap<ChargeId, Charged>,
    /// The allocated bytes of each [`Purpose`].
    held: [u64; 3],
    reserved: u64,
    /// `None` without a memory limit.
    budget: Option<Budget>,
}

/// Names a charge among those of its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChargeId(u64);

/// What memory is held for, in the order in which it is given up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// For a reader that may come: a change history, or the tail of a log.
    History,
    /// For a reader that gets a reset or an error without it: a backlog, or a pinned state.
    Reader,
    /// For a request under way. It is never evicted.
    #[default]
    Buffer,
}

/// The room that a node would have without any of its charges.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget {
    pub(super) growth: u64,
    pub(super) rewrites: u64,
    /// The room with the whole margin.
    pub(super) free: u64,
    /// The limit less the largest margin, which no removal raises.
    pub(super) ceiling: u64,
}

/// The memory up to the limit, which a request may use for a moment (MEM-31).
#[derive(Clone, Copy, Debug)]
pub struct Headroom {
    /// The bytes that are unused, or that histories hold.
    pub free: u64,
    /// The further bytes that readers hold.
    pub of_readers: u64,
    /// What requests under way are about to take of both.
    pub reserved: u64,
    /// The most that one request may need, even on an empty node.
    pub ceiling: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Charged {
    purpose: Purpose,
    held: u64,
    /// The bytes that are about to be allocated.
    reserved: u64,
}

impl Charges {
    /// Adds a charge of no bytes.
    pub fn open(&mut self) -> ChargeId {
        self.last_id += 1;
        self.charges.insert(ChargeId(self.last_id), Charged::default());
        ChargeId(self.last_id)
    }

    /// Removes a charge. Returns the bytes that it held.
    pub fn close(&mut self, id: ChargeId) -> u64 {
        let held = self.set(id, Purpose::Buffer, 0);
        self.charges.remove(&id);
        held
    }

    /// Records what is allocated, and ends the charge's reservation. Returns the bytes that it held before.
    pub fn set(&mut self, id: ChargeId, purpose: Purpose, held: u64) -> u64 {
        let Some(charged) = self.charges.get_mut(&id) else { return 0 };
        let before = core::mem::replace(charged, Charged { purpose, held, reserved: 0 });
        self.reserved -= before.reserved;
        self.held[before.purpose as usize] -= before.held;
        self.held[purpose as usize] += held;
        before.held
    }

    /// MEM-27: records the bytes that are about to be allocated, and so are in no measurement.
    pub fn set_reserved(&mut self, id: ChargeId, bytes: u64) {
        let Some(charged) = self.charges.get_mut(&id) else { return };
        self.reserved = self.reserved - core::mem::replace(&mut charged.reserved, bytes) + bytes;
    }

    /// Returns the bytes that are allocated for a purpose.
    #[must_use]
    pub const fn held(&self, purpose: Purpose) -> u64 {
        self.held[purpose as usize]
    }

    /// Returns `None` without a memory limit.
    #[must_use]
    pub fn headroom(&self) -> Option<Headroom> {
        let Budget { free, ceiling, .. } = self.budget?;
        let left = free.saturating_sub(self.held(Purpose::Buffer));
        let of_readers = self.held(Purpose::Reader).min(left);
        Some(Headroom { free: left - of_readers, of_readers, reserved: self.reserved, ceiling })
    }

    /// MEM-26: returns the charges of a purpose that have to shrink, and the bytes that each may keep.
    /// The largest ones are cut to the same size, so an idle or stuck holder cannot displace the others.
    #[must_use]
    pub fn evictions(&self, purpose: Purpose) -> Vec<(ChargeId, u64)> {
        let allowed = self.allowed(purpose);
        if self.held(purpose) <= allowed {
            return Vec::new();
        }
        let holders = self.charges.iter().filter(|(_, it)| it.purpose == purpose);
        let mut sizes = Vec::from_iter(holders.map(|(id, it)| (*id, it.held)));
        sorted::sort_by_key(&mut sizes, |(_, held)| *held);
        // Evicting an eighth more spares the next writes this work.
        let mut left = allowed - allowed / 8;
        let mut holders_left = sizes.len() as u64;
        sizes.retain_mut(|(_, bytes)| {
            let share = left / holders_left;
            let shrinks = *bytes > share;
            *bytes = share.min(*bytes);
            left -= *bytes;
            holders_left -= 1;
            shrinks
        });
        sizes
    }

    pub(super) const fn set_budget(&mut self, budget: Option<Budget>) {
        self.budget = budget;
    }

    pub(super) fn total(&self) -> u64 {
        self.held.iter().sum()
    }

    /// Returns the bytes that would be evicted if the content took all the room.
    pub(super) const fn evictable(&self) -> u64 {
        self.held(Purpose::History).saturating_sub(HISTORIES_LEAST_BYTES)
            + self.held(Purpose::Reader).saturating_sub(READERS_LEAST_BYTES)
    }

    fn allowed(&self, purpose: Purpose) -> u64 {
        let Some(budget) = self.budget else { return u64::MAX };
        let growth = budget.growth.saturating_sub(self.unevictable());
        let rewrites = budget.rewrites.saturating_sub(self.unevictable());
        match purpose {
            Purpose::History => {
                (growth.saturating_sub(self.held(Purpose::Reader)) / 2).max(HISTORIES_LEAST_BYTES)
            }
            Purpose::Reader => (growth - growth / 4).max(rewrites / 4).max(READERS_LEAST_BYTES),
            Purpose::Buffer => u64::MAX,
        }
    }

    const fn unevictable(&self) -> u64 {
        self.held(Purpose::Buffer) + self.reserved
    }
}

/// Returns true if what a holder has differs so much from its charge that it has to report it.
#[inline]
#[must_use]
pub const fn is_charge_outdated(charged: u64, held: u64) -> bool {
    charged.abs_diff(held) > charged / 32 + STEP_BYTES
}

/// MEM-28: returns the bytes of a log's tail that are not evicted beside a content of this size.
pub(crate) fn kept_tail_bytes(content: u64) -> u64 {
    (content / 8).max(TAIL_KEPT_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn with_room(mib: u64) -> Charges {
        let room = mib * MIB;
        let budget = Some(Budget { growth: room, rewrites: room, free: room, ceiling: room });
        Charges { budget, ..Charges::default() }
    }

    fn hold(charges: &mut Charges, purpose: Purpose, mib: u64) -> ChargeId {
        let id = charges.open();
        charges.set(id, purpose, mib * MIB);
        id
    }

    #[test]
    fn mem_26_the_largest_histories_are_cut_to_one_size_before_any_reader() {
        let charges = &mut with_room(64);
        let [large, _, medium] = [20, 2, 10].map(|mib| hold(charges, Purpose::History, mib));
        assert_eq!(charges.evictions(Purpose::History), []);
        let reader = hold(charges, Purpose::Reader, 32);
        assert_eq!(charges.evictions(Purpose::History), [(medium, 6 * MIB), (large, 6 * MIB)]);
        assert_eq!(charges.evictions(Purpose::Reader), []);
        hold(charges, Purpose::Buffer, 32);
        assert_eq!(charges.evictions(Purpose::Reader), [(reader, 21 * MIB)]);
    }

    #[test]
    fn mem_27_a_reservation_evicts_but_is_not_taken_for_allocated() {
        let charges = &mut with_room(64);
        let history = hold(charges, Purpose::History, 30);
        let request = charges.open();
        charges.set_reserved(request, 48 * MIB);
        assert_eq!(charges.evictions(Purpose::History), [(history, 7 * MIB)]);
        assert_eq!((charges.total(), charges.headroom().unwrap().reserved), (30 * MIB, 48 * MIB));
        charges.close(request);
        assert_eq!(charges.evictions(Purpose::History), []);
    }
}
