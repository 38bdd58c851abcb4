//! The keys that commands without `--key` reuse.
//!
//! Nodes remember every peer for a day, so a new key for each run would fill their catalogs. Each
//! key is a file that a command locks while it runs: two nodes with one key would disconnect each
//! other. The modification time of a file tells when a brief command took it.

use std::{
    env,
    fs::{self, DirBuilder, File, TryLockError},
    io::{self, Read as _, Seek as _, Write as _},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant, SystemTime},
};

use mosaik::SecretKey;

use crate::input;

/// The number of keys that commands wait for.
const SHARED_KEYS: usize = 8;
/// The number of key files. Those beyond [`SHARED_KEYS`] are used only if waiting is in vain.
const MAX_KEYS: usize = 1_024;
/// How long a brief command may hold a key before others stop waiting for it.
pub(super) const BRIEF_HOLD: Duration = Duration::from_secs(3);
/// The longest wait for a shared key.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(60);
/// The bounds of the pause between two attempts to get a key.
const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// How long a command expects to stay connected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stay {
    /// For a request. Other commands wait for its key.
    Brief,
    /// For seconds or days. No command waits for its key.
    Long,
    /// Like `Long`, and the command waits this long for the key of `--key`, as it does for its lock.
    #[cfg_attr(not(unix), expect(dead_code, reason = "`mosaik lock` needs Unix"))]
    UnderLock(Duration),
}

/// Takes a key, which is exclusive until the file is closed. Returns `None` if no key file can be
/// used. Blocks while other brief commands hold all shared keys.
pub(super) fn take(stay: Stay) -> Option<(SecretKey, File)> {
    directories().iter().find_map(|dir| take_from(dir, stay).ok())
}

/// Returns the places for the pool, in order of preference.
pub(super) fn directories() -> Vec<PathBuf> {
    let path = |name| env::var_os(name).map(PathBuf::from).filter(|it| !it.as_os_str().is_empty());
    // Under `sudo`, the home directory may belong to another user.
    let owned = |name| path(name).filter(|dir| fs::metadata(dir).is_ok_and(|it| sys::is_ours(&it)));
    let state = owned("XDG_STATE_HOME").or_else(|| Some(owned("HOME")?.join(".local/state")));
    // Hosts that share a home directory, or were cloned with it, must not share keys.
    let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let host = host.trim().replace('/', "_");
    // A user that can write to the runtime directory could replace the pool after it was checked.
    let runtime = input::variable("MOSAIK_RUNTIME_DIR").filter(|dir| !dir.is_empty());
    let runtime = runtime.map(PathBuf::from).filter(|dir| !sys::may_be_shared(dir));
    let runtime = runtime.map(|dir| dir.join("guest-keys"));
    let state = state.map(|dir| dir.join("mosaik/guest-keys").join(host));
    let temporary = env::temp_dir().join(format!("mosaik-guest-keys-{}", sys::user().unwrap_or(0)));
    runtime.into_iter().chain(state).chain([temporary]).collect()
}

fn take_from(dir: &Path, stay: Stay) -> io::Result<(SecretKey, File)> {
    create_private(dir)?;
    let mut file = lock_any(dir)?;
    let key = read_or_write(&mut file)?;
    record_stay(&file, stay)?;
    Ok((key, file))
}

/// Creates a directory if it is missing. Fails if other users have access to it.
pub(super) fn create_private(dir: &Path) -> io::Result<()> {
    sys::private_directory(DirBuilder::new().recursive(true)).create(dir)?;
    if !sys::is_private(&fs::symlink_metadata(dir)?) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    Ok(())
}

/// Opens or creates a file that is to be locked.
pub(super) fn open(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    sys::private_file(&mut options).open(path)
}

/// Tells other commands whether a wait for this locked file is worthwhile.
pub(super) fn record_stay(file: &File, stay: Stay) -> io::Result<()> {
    file.set_modified(match stay {
        Stay::Brief => SystemTime::now(),
        Stay::Long | Stay::UnderLock(_) => SystemTime::now() - BRIEF_HOLD,
    })
}

/// Returns true if a brief command has just locked the file.
pub(super) fn is_held_briefly(file: &File) -> bool {
    let taken = file.metadata().and_then(|it| it.modified());
    taken.is_ok_and(|time| time.elapsed().is_ok_and(|held| held < BRIEF_HOLD))
}

/// Sleeps between two attempts to get a key, of which the first was at `begun`.
pub(super) fn pause(begun: Instant) {
    thread::sleep((begun.elapsed() / 4).clamp(MIN_PAUSE, MAX_PAUSE));
}

/// Locks the first free file.
fn lock_any(dir: &Path) -> io::Result<File> {
    let begun = Instant::now();
    'attempt: loop {
        let mut is_free_soon = false;
        for number in 0..MAX_KEYS {
            if number == SHARED_KEYS && is_free_soon && begun.elapsed() < MAX_WAIT {
                pause(begun);
                continue 'attempt;
            }
            let file = open(&dir.join(format!("{number}.key")))?;
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::WouldBlock) => is_free_soon |= is_held_briefly(&file),
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
        return Err(io::ErrorKind::ResourceBusy.into());
    }
}

/// Reads the key, or replaces a missing or damaged one. Nothing depends on it, so it is not synced.
fn read_or_write(file: &mut File) -> io::Result<SecretKey> {
    let mut text = Vec::new();
    (&*file).take(128).read_to_end(&mut text)?;
    if let Ok(key) = String::from_utf8_lossy(&text).trim().parse() {
        return Ok(key);
    }
    let key = SecretKey::generate();
    file.set_len(0)?;
    file.rewind()?;
    file.write_all(format!("{key}\n").as_bytes())?;
    Ok(key)
}

#[cfg(unix)]
mod sys {
    use std::{
        fs::{DirBuilder, File, Metadata, OpenOptions},
        io,
        os::{
            fd::OwnedFd,
            unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
        },
        path::Path,
    };

    /// Returns the effective user id. `std` has no function for it, but it owns every new pipe.
    pub(super) fn user() -> Option<u32> {
        let (pipe, _) = io::pipe().ok()?;
        Some(File::from(OwnedFd::from(pipe)).metadata().ok()?.uid())
    }

    pub(super) fn is_ours(metadata: &Metadata) -> bool {
        user() == Some(metadata.uid())
    }

    /// Returns true if other users can write to the directory.
    pub(super) fn may_be_shared(dir: &Path) -> bool {
        dir.metadata().is_ok_and(|it| it.mode() & 0o022 != 0)
    }

    pub(super) fn is_private(dir: &Metadata) -> bool {
        dir.is_dir() && is_ours(dir) && dir.mode() & 0o077 == 0
    }

    pub(super) fn private_directory(builder: &mut DirBuilder) -> &mut DirBuilder {
        builder.mode(0o700)
    }

    pub(super) fn private_file(options: &mut OpenOptions) -> &mut OpenOptions {
        options.mode(0o600)
    }
}

/// On Windows, a user's directories are private by default, also the temporary one.
#[cfg(not(unix))]
mod sys {
    use std::{
        fs::{DirBuilder, Metadata, OpenOptions},
        path::Path,
    };

    pub(super) const fn user() -> Option<u32> {
        None
    }

    pub(super) const fn is_ours(_: &Metadata) -> bool {
        true
    }

    /// A directory that the user has chosen can have any access list.
    pub(super) const fn may_be_shared(_: &Path) -> bool {
        true
    }

    pub(super) fn is_private(dir: &Metadata) -> bool {
        dir.is_dir()
    }

    pub(super) const fn private_directory(builder: &mut DirBuilder) -> &mut DirBuilder {
        builder
    }

    pub(super) const fn private_file(options: &mut OpenOptions) -> &mut OpenOptions {
        options
    }
}
