//! Keeps a second process from using the key of `--key`. Its connections would replace those of the
//! first.
//!
//! A process locks the key file, which excludes other users and containers that share it. It also locks
//! markers in a directory of the [pool](super::key_pool) that is named after the key's id. They exclude
//! copies of the key, work for pipes and on Windows, and let one key serve several networks.

use std::{
    env,
    fs::{self, File, TryLockError},
    io::{self, IsTerminal as _},
    mem,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use mosaik::{NetworkId, PeerId};

use super::key_pool::{self, BRIEF_HOLD, MAX_WAIT, Stay};
use crate::process::{FAILED, Failure, PROBLEM, TRY_AGAIN};

/// The variable in which `mosaik lock` passes its own id to its command. It is not a setting.
pub(crate) const OUTER_ID: &str = "_MOSAIK_LOCK_HOLDER";
/// The marker that a command locks exclusively if it may join any network. All others share it, and lock
/// a marker with the id of their network.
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
    /// True if that process is a single request that has just started.
    is_free_soon: bool,
}

/// How long a process waits for the key, and how it fails afterwards.
struct Wait {
    limit: Duration,
    /// The least limit while single requests take turns with the key.
    limit_behind_requests: Duration,
    code: u8,
    outcome: &'static str,
}

impl Claim<'_> {
    /// Waits for the key. It is exclusive until the returned files are closed.
    pub(super) fn for_guest(&self, stay: Stay, timeout: Duration) -> Result<Vec<File>, Failure> {
        let wait = match stay {
            // Parallel requests, as from `xargs -P`, queue up as they do for the keys of the pool.
            Stay::Brief | Stay::Long => Wait {
                limit: timeout,
                limit_behind_requests: MAX_WAIT,
                code: FAILED,
                outcome: "nothing was changed",
            },
            // A single request of another command is no reason to skip a job.
            Stay::UnderLock(limit) => Wait {
                limit,
                limit_behind_requests: BRIEF_HOLD,
                code: PROBLEM,
                outcome: "the command did not run",
            },
        };
        self.take(stay, &wait)
    }

    /// Takes the key until this process ends. In a restart, the previous process may still be stopping.
    pub(crate) fn for_node(&self) -> Result<(), Failure> {
        let wait = Wait {
            limit: BRIEF_HOLD,
            limit_behind_requests: BRIEF_HOLD,
            code: TRY_AGAIN,
            outcome: "the node did not start",
        };
        self.take(Stay::Long, &wait).map(mem::forget)
    }

    fn take(&self, stay: Stay, wait: &Wait) -> Result<Vec<File>, Failure> {
        let is_nested = env::var(OUTER_ID).is_ok_and(|id| id == self.id.to_string());
        let mut should_announce = io::stderr().is_terminal();
        let begun = Instant::now();
        loop {
            let InUse { is_free_soon } = match self.attempt(stay) {
                Ok(files) => return Ok(files),
                Err(in_use) => in_use,
            };
            if is_nested && !is_free_soon {
                let user = "the `mosaik lock` around this command";
                return Err(Failure::new(FAILED, self.refusal(user, wait, "Pass another --key")));
            }
            let waited = begun.elapsed();
            if waited >= wait.limit && (!is_free_soon || waited >= wait.limit_behind_requests) {
                let advice = "Try again when it has ended, or pass another --key";
                return Err(Failure::new(wait.code, self.refusal("another process", wait, advice)));
            }
            if !is_free_soon && mem::take(&mut should_announce) {
                errln!("Waiting for another process that uses the key {}", self.file.display());
            }
            key_pool::pause(begun);
        }
    }

    /// A file that cannot be opened or locked at all is skipped, as on a read-only system.
    fn attempt(&self, stay: Stay) -> Result<Vec<File>, InUse> {
        let directory = self.marker_directory();
        let open = |name: &str| key_pool::open(&directory.as_ref()?.join(name)).ok();
        let any = open(ANY_NETWORK);
        let own = self.network.and_then(|network| open(&network.to_string()));
        let lock_any = if self.network.is_some() { File::try_lock_shared } else { File::try_lock };
        let held = any.as_ref().filter(|marker| is_refused(&lock_any(marker)));
        let held = held.or_else(|| own.as_ref().filter(|marker| is_refused(&marker.try_lock())));
        if let Some(marker) = held {
            return Err(InUse { is_free_soon: key_pool::is_held_briefly(marker) });
        }
        // A pipe can be opened only once, and a lock on Windows would keep others from reading.
        let is_lockable = cfg!(unix) && self.file.is_file();
        let key = is_lockable.then(|| File::open(self.file).ok()).flatten();
        if key.as_ref().is_some_and(|key| is_refused(&key.try_lock()))
            && !directory.is_some_and(|directory| self.is_used_in_other_network(&directory))
        {
            return Err(InUse { is_free_soon: false });
        }
        for marker in any.iter().chain(&own) {
            _ = key_pool::record_stay(marker, stay);
        }
        // Files are closed in order. A waiter that gets the markers must find the key file free.
        Ok([key, own, any].into_iter().flatten().collect())
    }

    fn marker_directory(&self) -> Option<PathBuf> {
        let mut pools = key_pool::directories().into_iter();
        let dir = pools.find(|pool| key_pool::create_private(pool).is_ok())?;
        let dir = dir.join(self.id.to_string());
        key_pool::create_private(&dir).is_ok().then_some(dir)
    }

    /// Returns true if the key's user is known to be in another network, where it does no harm.
    fn is_used_in_other_network(&self, markers: &Path) -> bool {
        let Some(own) = self.network.map(|network| network.to_string()) else { return false };
        let markers = fs::read_dir(markers).into_iter().flatten().flatten();
        markers
            .filter(|marker| marker.file_name() != *own && marker.file_name() != ANY_NETWORK)
            .filter_map(|marker| File::open(marker.path()).ok())
            .any(|marker| is_refused(&marker.try_lock_shared()))
    }

    fn refusal(&self, user: &str, wait: &Wait, advice: &str) -> String {
        format!(
            "the key {} is taken by {user}, and serves one process at a time; {}. {advice}",
            self.file.display(),
            wait.outcome
        )
    }
}

/// Returns true if an attempt to lock a file has failed because another process holds it.
const fn is_refused(attempt: &Result<(), TryLockError>) -> bool {
    matches!(attempt, Err(TryLockError::WouldBlock))
}
