//! Delays a batch until the callers that were woken together have submitted again.
//!
//! The first woken caller submits before the others have been polled. If the event loop yields to
//! them first, their commands form one batch instead of hundreds, and a late caller joins the next
//! batch instead of always being sent alone.

/// Counts the woken callers that are expected to add to the open batch of commands or reads.
#[derive(Debug, Default)]
pub(crate) struct WakeBatch {
    /// The number of callers that were woken since the last batch and have not submitted again.
    awaited: usize,
    /// The size of the open batch when the event loop last checked it.
    looked: usize,
}

impl WakeBatch {
    pub(crate) const fn on_woken(&mut self, callers: usize) {
        self.awaited += callers;
    }

    pub(crate) const fn on_call(&mut self) {
        self.awaited = self.awaited.saturating_sub(1);
    }

    /// Records that the open batch was closed.
    pub(crate) const fn on_batch(&mut self) {
        self.looked = 0;
    }

    /// Returns true if the batch, which has `open` items, should wait: some woken callers have not
    /// submitted yet, and the batch has grown since the last check.
    pub(crate) const fn expects_more(&mut self, open: usize) -> bool {
        let coming = self.awaited > 0 && open > self.looked;
        if coming {
            self.looked = open;
        } else {
            self.awaited = 0;
        }
        coming
    }
}
