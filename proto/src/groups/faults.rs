//! Faults that prevent a member from serving requests while it stays in the group.

use alloc::string::String;

use super::{StoreFault, bonds::frames::Halt};

/// The current faults of a member's state machine and storage.
#[derive(Debug, Default)]
pub(super) struct Faults {
    /// GRP-26: why the state machine failed. It serves no requests until the group is rejoined.
    machine: Option<String>,
    /// MEM-20, GRP-161: why this member applies no entries.
    halt: Option<Halt>,
    /// The storage fault, which may be temporary or permanent.
    store: Option<StoreFault>,
    /// GRP-72: true while a write has been pending for too long, although none has failed.
    stalled: bool,
    /// GRP-135: true while the quorum needs postponed entries that do not fit on the disk.
    lacks_room: bool,
    /// The pending writes that test whether storage has recovered, one for each reported failure.
    probes: u32,
    boot: Boot,
}

/// GRP-112: whether the boot number is durable. If it is not, the next start would repeat it, and
/// members that had seen it would take that for a rollback.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Boot {
    #[default]
    Durable,
    /// The storage that is being loaded could not record it.
    Loading,
    Pending,
}

impl Faults {
    /// Marks the state machine as failed. Only the first reason is kept.
    pub(super) fn fence(&mut self, what: impl Into<String>) {
        self.machine.get_or_insert_with(|| what.into());
    }

    pub(super) const fn is_fenced(&self) -> bool {
        self.machine.is_some()
    }

    pub(super) const fn halt(&self) -> Option<Halt> {
        self.halt
    }

    pub(super) const fn is_behind_for_memory(&self) -> bool {
        matches!(self.halt, Some(Halt::Memory))
    }

    /// Records why this member applies no entries. Returns true if that changed.
    pub(super) fn set_halt(&mut self, halt: Option<Halt>) -> bool {
        core::mem::replace(&mut self.halt, halt) != halt
    }

    pub(super) const fn machine(&self) -> Option<&String> {
        self.machine.as_ref()
    }

    pub(super) const fn store(&self) -> Option<&StoreFault> {
        self.store.as_ref()
    }

    pub(super) const fn is_store_stalled(&self) -> bool {
        self.stalled
    }

    /// Records whether storage is stalled. Returns true if that changed.
    pub(super) const fn set_store_stalled(&mut self, stalled: bool) -> bool {
        core::mem::replace(&mut self.stalled, stalled) != stalled
    }

    /// Returns the storage fault, or else the lack of room as one.
    pub(super) fn store_for_status(&self) -> Option<StoreFault> {
        self.store.clone().or_else(|| self.lacks_room.then(no_room))
    }

    /// Records whether entries wait for room on the disk. Returns true if that changed.
    pub(super) const fn set_lacks_room(&mut self, lacks_room: bool) -> bool {
        core::mem::replace(&mut self.lacks_room, lacks_room) != lacks_room
    }

    /// Records a storage fault.
    pub(super) fn on_store(&mut self, fault: StoreFault) {
        self.store = Some(fault);
    }

    /// Clears the storage fault after the storage was reopened. Returns it if it still holds.
    pub(super) fn on_loaded(&mut self) -> Option<StoreFault> {
        self.boot = if self.boot == Boot::Loading { Boot::Pending } else { Boot::Durable };
        self.probes = 0;
        self.store.take().filter(|_| self.is_boot_pending())
    }

    pub(super) const fn on_boot_pending(&mut self) {
        self.boot = Boot::Loading;
    }

    pub(super) fn is_boot_pending(&self) -> bool {
        self.boot != Boot::Durable
    }

    pub(super) const fn on_probe_issued(&mut self) {
        self.probes += 1;
    }

    /// Clears a temporary storage fault once the probe of the latest failure is durable. Returns
    /// true if it did. Corruption is not cleared.
    pub(super) fn on_probe_written(&mut self) -> bool {
        self.boot = Boot::Durable;
        self.probes = self.probes.saturating_sub(1);
        self.probes == 0
            && self.store.take_if(|fault| matches!(fault, StoreFault::Failed(_))).is_some()
    }

    /// Returns true if this member has a fault and should not be the leader.
    pub(super) const fn should_not_lead(&self) -> bool {
        self.machine.is_some() || self.store.is_some() || self.halt.is_some()
    }
}

/// GRP-135: returns the fault of a member whose postponed entries do not fit on its disk.
pub(super) fn no_room() -> StoreFault {
    StoreFault::Failed("no space left for the entries that the other voters have stored".into())
}
