//! What the other mosaik crates use, and programs do not. Not a stable API.

pub use crate::{
    advisory_lock::{AdvisoryLock, LockMode},
    blocking::{Backend, Background, Cancel, Sleep, Work},
    directory::{Directory, LOCK, Owner},
    file_lock::FileLock,
    file_sharing::has_several_names,
    full_io::{read_full, write_full},
    loaded::last_command,
    memory_limit::{
        Charge, Estimate, Evict, Memory, NEARLY_FULL_BYTES, Probe, Replaced, StagedSnapshot,
        StateMark,
    },
    pinned_file::PinnedFile,
    queue::{Hints, Request, StoreFn},
    removed_files::Freed,
    salvage::Salvage,
    scan::{ReadOnly, Scan},
    space::{Exported, Proposed, RefusedWrites, Reserved, SizeGauges, Space},
    verifier::Verifier,
    wal::Reopened,
};

pub mod copy_detection {
    pub use crate::copy_detection::{FileId, file_id, is_copy};
}

pub mod kept_files {
    pub use crate::kept_files::{KeptFiles, replace, replace_with};
}

pub mod permissions {
    pub use crate::permissions::{create_private_dir, restrict};
}

pub mod pool {
    pub use crate::blocking::pool::{run, run_after};
}

pub mod reserve {
    pub use crate::reserve::release;
}
