//! A lock of a data directory that a node waits for (STORE-97).

use std::{io, path::Path, time::Duration};

use super::{OpenError, lock::Busy, lock_owner::Holder};

/// How long a lock that no other host explains may take to expire. NFS keeps the lock that this host
/// had before a reboot for about 90 s.
const STALE_LOCK_TIMEOUT: Duration = Duration::from_secs(120);

/// The reason why a node does not have its lock yet.
#[derive(Debug)]
pub(super) struct Conflict {
    /// Names the holder, and says what the user can do.
    pub(super) why: String,
    /// `None` if the wait has no limit, because the holder may be a live process that this host
    /// cannot see.
    limited: Option<LimitedWait>,
}

#[derive(Debug)]
struct LimitedWait {
    busy: Busy,
    waited: Duration,
}

impl Conflict {
    pub(super) fn new(dir: &Path, busy: Busy, me: &Holder) -> Self {
        let why = describe(dir, &busy);
        let is_limited = busy.here || !busy.is_holder_known(me);
        Self { why, limited: is_limited.then_some(LimitedWait { busy, waited: Duration::ZERO }) }
    }

    /// Describes an attempt that has failed for another reason than the lock.
    pub(super) fn failed(dir: &Path, error: &io::Error) -> Self {
        Self { why: format!("{}: {error}", dir.display()), limited: None }
    }

    /// Continues the wait of the previous attempt, which was made `interval` ago.
    pub(super) const fn continue_from(&mut self, previous: &Self, interval: Duration) {
        if let (Some(wait), Some(previous)) = (&mut self.limited, &previous.limited) {
            wait.waited = previous.waited.saturating_add(interval);
        }
    }

    /// Returns an error once the wait has reached its limit.
    pub(super) fn error(&self, dir: &Path) -> Option<OpenError> {
        let wait = self.limited.as_ref().filter(|wait| wait.waited >= STALE_LOCK_TIMEOUT)?;
        let data_dir = dir.to_owned();
        let holder = match &wait.busy.holder {
            Some(holder) if wait.busy.here => {
                return Some(OpenError::Running { process: holder.process(), data_dir });
            }
            Some(holder) => format!("{}, which its file `holder` names, has exited", holder.name()),
            None => "its file `holder` names no process".to_owned(),
        };
        let text = format!(
            "it is still locked after {STALE_LOCK_TIMEOUT:?}, although {holder}. Stop the process \
             that has its file `lock` open, or clear that lock on the file server"
        );
        Some(OpenError::Io { data_dir, error: io::Error::new(io::ErrorKind::ResourceBusy, text) })
    }
}

fn describe(dir: &Path, busy: &Busy) -> String {
    let dir = dir.display();
    let who = busy.name();
    let hint = if busy.locked {
        "; the lock of a crashed host may take several minutes to expire".to_owned()
    } else {
        format!("; if that process no longer exists, remove {dir}/holder")
    };
    format!("{dir} is in use by {who}: the node starts when the lock is released{hint}")
}
