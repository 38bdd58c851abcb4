//! The facts from which a consumer tells a producer how long it has waited (STR-54).

use crate::{
    discovery::{PeerEntry, PeerEntryVersion},
    time::Instant,
};

/// Since when a consumer has wanted the items of one peer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Interest {
    pub(super) since: Instant,
    /// True from seeing a known peer become a producer until that responds.
    pub(super) saw_start: bool,
    /// When a new producer appeared that has not responded yet (STR-57).
    pub(super) unanswered_since: Option<Instant>,
    /// True after a refusal for capacity. A standby must not repeat the items of the consumer whose
    /// place it takes.
    pub(super) is_standby: bool,
    /// `None` while the connection is refused.
    pub(super) allowed: Option<PeerEntryVersion>,
    pub(super) refused: Option<PeerEntryVersion>,
}

impl Interest {
    /// Gives up the items so far, which were meant for other consumers or were excluded.
    pub(super) fn restart(&mut self, since: Instant) {
        *self = Self { since, allowed: self.allowed, ..Self::default() };
    }

    /// Records that the producer has accepted the consumer, which now waits for its successor.
    pub(super) fn on_accepted(&mut self) {
        self.restart(self.since);
    }

    pub(super) fn allow(
        &mut self,
        entry: &PeerEntry,
        refused: Option<PeerEntryVersion>,
        now: Instant,
    ) {
        self.allowed = Some(entry.update_version());
        self.refused = refused;
        // The verdict has changed without the record, so no version marks the change.
        if self.refused >= self.allowed {
            self.restart(now);
        }
    }
}
