//! Asks the account whether a write is admitted, and learns no more about the write than that takes.

use std::sync::atomic::Ordering::Relaxed;

use mosaik_proto::{
    groups::Rejection,
    internal::{
        admission::{Account, Demand},
        compaction::Effect,
    },
};

use super::Space;

/// A write that is about to be queued. The methods are in the order of their cost.
pub trait Proposed {
    /// Returns the size of the write and of those before it, without the number of entries.
    fn demand(&self) -> Demand;

    /// Returns false if the write only removes data.
    fn adds_data(&self) -> bool;

    /// Returns the most entries that the write can add.
    fn entries(&self) -> u64;

    /// STORE-76: predicts what the write does to the content, if that can be told.
    fn effect(&self, adds_data: bool) -> Option<Effect>;
}

impl Space {
    /// Decides on a write. With plenty of disk space and no memory limit, it reads two flags.
    #[inline]
    pub fn admit(&self, write: &impl Proposed) -> Result<(), Rejection> {
        // Write step 2, in the caller's task. It precedes the queue, because a refusal here is certain
        // and costs one write. A committed command cannot be refused: a member without memory for it
        // has to stop applying the log. Next: the driver's `CommandQueue::submit`.
        let allowance = self.unchecked_bytes();
        if allowance == u64::MAX {
            return Ok(());
        }
        // The demand includes this node's pending writes, which no measurement shows in full yet.
        // Otherwise each write of a burst would fit, and all of them would not.
        let demand = write.demand().with_most_entries();
        if demand.memory() >= allowance {
            self.judge(write, demand).inspect_err(|why| self.count_refusal(*why))?;
        }
        self.on_turnover(demand.bytes);
        Ok(())
    }

    /// COL-41: returns true if four times the pending writes, this one included, would not fit. A
    /// caller that can wait does so then, and leaves room for other callers and for larger writes.
    pub fn is_tight(&self, write: &dyn Proposed) -> bool {
        let allowance = self.unchecked_bytes();
        if allowance == u64::MAX {
            return false;
        }
        let mut demand = write.demand().with_most_entries();
        demand.pending_bytes = 4 * (demand.pending_bytes + demand.bytes);
        demand.pending_writes = 4 * (demand.pending_writes + 1);
        // A removal is never refused, so it has no reason to wait.
        if demand.memory() < allowance || !write.adds_data() {
            return false;
        }
        demand.entries = write.entries();
        !self.ask(|account, volume| account.admits_growth(volume, &demand))
    }

    /// Returns the bytes by which the content may grow until writes are refused.
    pub fn room_bytes(&self) -> u64 {
        self.with_volume(|account, volume| account.room_bytes(volume))
    }

    /// Returns the memory that writes may need without a look at the account.
    #[inline]
    fn unchecked_bytes(&self) -> u64 {
        let is_ample = self.device.get().is_none_or(|(device, _)| device.is_ample());
        if is_ample { self.allowance.load(Relaxed) } else { 0 }
    }

    /// Decides with the cheapest test that suffices. Predicting the effect comes last, because it
    /// encodes the write and reads the state machine.
    fn judge(&self, write: &dyn Proposed, demand: Demand) -> Result<(), Rejection> {
        if self.ask(|account, volume| !account.is_spent() && account.admits_growth(volume, &demand))
        {
            return Ok(());
        }
        if !write.adds_data() {
            self.on_removal(write);
            return Ok(());
        }
        // Space may have been freed a moment ago. Only writes to a full node pay for this call.
        self.measure_volume();
        let demand = Demand { entries: write.entries(), ..demand };
        if self.ask(|account, volume| account.admits_growth(volume, &demand)) {
            return Ok(());
        }
        let effect = write.effect(true);
        self.with_volume(|account, volume| account.admit(volume, &demand, effect))
    }

    /// A removal is never refused. It may use the reserve, and pays the overdraft back.
    fn on_removal(&self, write: &dyn Proposed) {
        self.change(Account::claim_reserve);
        if self.read(Account::is_overdrawn)
            && let Some(effect) = write.effect(false)
        {
            self.with_volume(|account, volume| account.repay(volume, effect));
        }
    }
}
