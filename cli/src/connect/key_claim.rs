//! Keeps a second process from using the key of `--key`. Its connections would replace those of the
//! first.
//!
//! A process locks two files. The key file excludes other users and containers that share it. A marker
//! in the directory of the [pool](super::key_pool), named after the id and the network, excludes copies
//! of the key, and works for pipes and on Windows.

use std::{
    env,
    fs::{self, File, TryLockError},
    io::{self, IsTerminal as _},
    mem,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use mosaik::{NetworkId, PeerId};

use super::key_pool::{self, BRIEF_HOLD, Stay};
use crate::process::{FAILED, Failure, PROBLEM, TRY_AGAIN};

/// The variable in which `mosaik lock` passes its own id to its command. It is not a setting.
pub(crate) const OUTER_ID: &str = "_MOSAIK_LOCK_HOLDER";
/// The name of the marker of a command that may join any network.
const ANY_NETWORK: &str = "any";

/// The intent to use a key.
pub(crate) struct Claim<'a> {
    pub(crate) file: &'a Path,
    pub(crate) id: PeerId,
    /// `None` if the command may join any network.
    pub(crate) network: Option<NetworkId>,
}

/// Another process uses the key.
struct InUse {
    is_free_soon: bool,
}

impl Claim<'_> {
    /// Waits for the key. It is exclusive until the returned files are closed.
    pub(super) fn for_guest(&self, stay: Stay, timeout: Duration) -> Result<Vec<File>, Failure> {
        let (limit, code, outcome) = match stay {
            Stay::Brief | Stay::Long => (timeout, FAILED, "nothing was changed"),
            Stay::UnderLock(wait) => (wait, PROBLEM, "the command did not run"),
        };
        let is_nested = env::var(OUTER_ID).is_ok_and(|id| id == self.id.to_string());
        let mut is_announced = !io::stderr().is_terminal();
        let begun = Instant::now();
        loop {
            let InUse { is_free_soon } = match self.attempt(stay) {
                Ok(files) => return Ok(files),
                Err(in_use) => in_use,
            };
            // A single request of another command is no reason to skip a job.
            let limit = if is_free_soon { limit.max(BRIEF_HOLD) } else { limit };
            if is_nested && !is_free_soon {
                let user = "the `mosaik lock` around this command";
                return Err(self.refusal(FAILED, user, outcome));
            }
            if begun.elapsed() >= limit {
                return Err(self.refusal(code, "another process", outcome));
            }
            if !is_free_soon && !mem::replace(&mut is_announced, true) {
                errln!("Waiting for another process that uses the key {}", self.file.display());
            }
            key_pool::pause(begun);
        }
    }

    /// Takes the key until this process ends.
    pub(crate) fn for_node(&self) -> Result<(), Failure> {
        let refusal = |_| self.refusal(TRY_AGAIN, "another process", "the node did not start");
        self.attempt(Stay::Long).map(mem::forget).map_err(refusal)
    }

    /// A file that cannot be opened or locked at all is skipped, as on a read-only system.
    fn attempt(&self, stay: Stay) -> Result<Vec<File>, InUse> {
        let markers = self.marker_directory();
        let marker = markers.as_ref().and_then(|dir| key_pool::open(&dir.join(self.name())).ok());
        if let Some(marker) = marker.as_ref().filter(|marker| is_taken(marker)) {
            return Err(InUse { is_free_soon: key_pool::is_held_briefly(marker) });
        }
        // A pipe can be opened only once, and a lock on Windows would keep others from reading.
        let is_lockable = cfg!(unix) && self.file.is_file();
        let key = is_lockable.then(|| File::open(self.file).ok()).flatten();
        if key.as_ref().is_some_and(is_taken)
            && !markers.is_some_and(|dir| self.is_used_in_other_network(&dir))
        {
            return Err(InUse { is_free_soon: false });
        }
        if let Some(marker) = &marker {
            _ = key_pool::record_stay(marker, stay);
        }
        Ok(key.into_iter().chain(marker).collect())
    }

    fn marker_directory(&self) -> Option<PathBuf> {
        let mut pools = key_pool::directories().into_iter();
        let dir = pools.find(|pool| key_pool::create_private(pool).is_ok())?;
        let dir = dir.join(self.id.to_string());
        key_pool::create_private(&dir).is_ok().then_some(dir)
    }

    fn name(&self) -> String {
        self.network.map_or_else(|| ANY_NETWORK.to_owned(), |network| network.to_string())
    }

    /// Returns true if the key's user is known to be in another network, where it does no harm.
    fn is_used_in_other_network(&self, markers: &Path) -> bool {
        let others = fs::read_dir(markers).into_iter().flatten().flatten();
        let held: Vec<_> = others
            .filter(|marker| marker.file_name() != *self.name())
            .filter(|marker| File::open(marker.path()).is_ok_and(|file| is_taken(&file)))
            .collect();
        let are_all_named = held.iter().all(|marker| marker.file_name() != ANY_NETWORK);
        self.network.is_some() && !held.is_empty() && are_all_named
    }

    fn refusal(&self, code: u8, user: &str, outcome: &str) -> Failure {
        let text = format!(
            "the key {} is taken by {user}; {outcome}. A key serves one process at a time, so pass \
             another with --key",
            self.file.display()
        );
        Failure::new(code, text)
    }
}

/// Locks the file, unless another process has.
fn is_taken(file: &File) -> bool {
    matches!(file.try_lock(), Err(TryLockError::WouldBlock))
}
