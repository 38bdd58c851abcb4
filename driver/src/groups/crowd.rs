//! Callers that were woken together, and are waited for to call again.
//!
//! The first of them calls before the others were even polled. If the loop lets other tasks have their turn meanwhile, there is
//! one batch instead of hundreds, and a caller that came late goes with the next ones, rather than alone for ever.

/// The callers for whom the loop leaves an open batch of commands or reads to grow.
#[derive(Debug, Default)]
pub(super) struct Crowd {
    /// Callers that were woken since the last batch and have not called again.
    awaited: usize,
    /// The size of the open batch at the loop's last look.
    looked: usize,
}

impl Crowd {
    pub(super) const fn on_woken(&mut self, callers: usize) {
        self.awaited += callers;
    }

    pub(super) const fn on_call(&mut self) {
        self.awaited = self.awaited.saturating_sub(1);
    }

    /// Notes that the open batch was closed.
    pub(super) const fn on_batch(&mut self) {
        self.looked = 0;
    }

    /// Looks at an open batch of this size. True if callers are on their way: some are missing, and others came since the
    /// last look.
    pub(super) const fn is_coming(&mut self, open: usize) -> bool {
        let coming = self.awaited > 0 && open > self.looked;
        if coming {
            self.looked = open;
        } else {
            self.awaited = 0;
        }
        coming
    }
}
