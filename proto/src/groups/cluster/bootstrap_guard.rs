//! Evidence that the cluster already exists, which stops a durable member from bootstrapping a
//! second one.

use crate::groups::{Index, SetAside, store_marks::Loss};

/// What a member knows about an existing cluster that forbids it to bootstrap (GRP-10).
#[derive(Debug, Default)]
pub(super) struct BootstrapGuard {
    /// True if this member's storage replaced storage that was, or may have been, lost. It may
    /// have been refilled since.
    pub(super) lost: bool,
    /// The index of the last command known to be in the lost storage.
    reached: Option<Index>,
    /// The storage files that the driver quarantined.
    aside: Option<SetAside>,
    /// True if this member has seen a member of an established lineage.
    pub(super) met: bool,
    /// True if this member has seen another that has commands.
    pub(super) has_seen_commands: bool,
}

impl BootstrapGuard {
    /// Records the loss of storage that held commands up to `reached`, if known.
    pub(super) fn lose(&mut self, reached: Option<Index>) {
        self.lost = true;
        self.reached = reached.or(self.reached);
    }

    /// Records that the driver found quarantined storage files.
    pub(super) fn set_aside(&mut self, store: SetAside) {
        self.lost |= store.had_commands();
        self.reached = store.reached.or(self.reached);
        self.aside = Some(store);
    }

    /// Describes the quarantined storage, for an operator.
    pub(super) fn aside(&self) -> SetAside {
        let files = self.aside.as_ref().map(|store| store.files.clone());
        SetAside::new(files.unwrap_or_default(), self.reached)
    }

    pub(super) const fn loss(&self) -> Loss {
        Loss { reached: self.reached }
    }
}
