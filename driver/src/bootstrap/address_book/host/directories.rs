//! Selects, creates and checks the directories of the host address book.

use std::{
    env,
    ffi::OsString,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{
        LazyLock,
        atomic::{AtomicBool, Ordering},
    },
};

/// The candidate directories of a host book. Each may be missing, unsafe, deleted or repaired at
/// any time.
///
/// One user's processes do not always see the same directory: a login creates `XDG_RUNTIME_DIR`,
/// the last logout removes it, and `cron` and system services do not have it. So records are
/// written to the first usable directory and read from all of them.
pub(super) struct Directories {
    dirs: Vec<Dir>,
    failure_logged: AtomicBool,
    /// True once a warning about processes using different directories has been logged.
    mismatch_logged: AtomicBool,
}

/// A candidate directory, with the rule for creating it.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Dir {
    /// A directory specified by the user. It is always created, with its parents.
    Named(PathBuf),
    /// A subdirectory of a login session's runtime directory. It is created only if that exists and
    /// is ours.
    Session(PathBuf),
    /// A subdirectory of the temporary directory. It is always created.
    Temporary(PathBuf),
}

impl Directories {
    /// Returns the current user's default runtime directories.
    pub(super) fn standard() -> Self {
        Self::new(choose(
            env::var_os("MOSAIK_RUNTIME_DIR"),
            env::var_os("XDG_RUNTIME_DIR"),
            env::temp_dir(),
            *UID,
        ))
    }

    pub(super) fn at(path: PathBuf) -> Self {
        Self::new(vec![Dir::Named(path)])
    }

    const fn new(dirs: Vec<Dir>) -> Self {
        Self {
            dirs,
            failure_logged: AtomicBool::new(false),
            mismatch_logged: AtomicBool::new(false),
        }
    }

    /// Returns the preferred directory.
    pub(super) fn path(&self) -> Option<&Path> {
        self.dirs.first().map(Dir::path)
    }

    /// Returns the directories that exist and have safe ownership and permissions.
    pub(super) fn existing(&self) -> impl Iterator<Item = &Path> {
        self.dirs.iter().map(Dir::path).filter(|path| match check_directory(path) {
            Ok(()) => true,
            Err(error) => {
                if error.kind() != io::ErrorKind::NotFound {
                    self.log_failure(path, &error);
                }
                false
            }
        })
    }

    /// Returns the first directory that exists or can be created.
    pub(super) fn create_first(&self) -> io::Result<&Path> {
        let mut failed = io::Error::other("no runtime directory");
        for dir in &self.dirs {
            match dir.make() {
                Ok(()) => {
                    self.warn_if_private(dir);
                    return Ok(dir.path());
                }
                Err(error) => failed = error,
            }
        }
        Err(failed)
    }

    /// Logs a failure: the first as a warning, later ones at debug level.
    pub(super) fn log_failure(&self, dir: &Path, error: &io::Error) {
        let dir = dir.display();
        if self.failure_logged.swap(true, Ordering::Relaxed) {
            tracing::debug!(%dir, %error, "the host address book is unusable");
        } else {
            tracing::warn!(
                %dir, %error,
                "the host address book is unusable, so nodes in other processes may not be discovered; \
                 set MOSAIK_RUNTIME_DIR to a private, writable directory"
            );
        }
    }

    /// Warns once if another process publishes in a different directory than this one.
    pub(super) fn warn_if_different(&self, ours: &Path, theirs: &Path) {
        if ours != theirs && !self.mismatch_logged.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                ours = %ours.display(), theirs = %theirs.display(),
                "this user's processes publish their addresses in two directories, because only some \
                 have XDG_RUNTIME_DIR; older versions read only one, so set MOSAIK_RUNTIME_DIR to \
                 the same directory for all of them"
            );
        }
    }

    /// Warns once if this is a service with a private `/tmp`, which hides the book from other
    /// processes.
    fn warn_if_private(&self, dir: &Dir) {
        if let Dir::Temporary(path) = dir
            && !self.mismatch_logged.load(Ordering::Relaxed)
            && sys::has_private_tmp()
            && !self.mismatch_logged.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                dir = %path.display(),
                "this service has a private /tmp (PrivateTmp), so this user's other processes cannot \
                 discover it; set MOSAIK_RUNTIME_DIR to a directory that they all share"
            );
        }
    }
}

impl Dir {
    fn path(&self) -> &Path {
        match self {
            Self::Named(path) | Self::Session(path) | Self::Temporary(path) => path,
        }
    }

    /// Creates the directory if it is missing.
    fn make(&self) -> io::Result<()> {
        if let (Self::Session(path), Some(session)) = (self, self.path().parent()) {
            // Under `sudo` the session directory may belong to another user.
            check_directory(session)?;
            debug_assert!(path.starts_with(session), "a subdirectory of the session directory");
        }
        match check_directory(self.path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                create_dir(self.path())?;
                check_directory(self.path())
            }
            verdict => verdict,
        }
    }
}

/// Returns the candidate directories in order of preference. A directory specified by the user
/// excludes all others.
fn choose(
    ours: Option<OsString>,
    xdg: Option<OsString>,
    temp: PathBuf,
    uid: Option<u32>,
) -> Vec<Dir> {
    if let Some(ours) = ours.filter(|dir| !dir.is_empty()) {
        return vec![Dir::Named(ours.into())];
    }
    let xdg = xdg.map(PathBuf::from).filter(|dir| dir.is_absolute());
    // Include the login runtime directory even if `XDG_RUNTIME_DIR` is not set.
    let session = uid.map(|uid| PathBuf::from(format!("/run/user/{uid}")));
    let sessions = xdg.into_iter().chain(session).map(|dir| Dir::Session(dir.join("mosaik")));
    let temporary = uid.map(|uid| Dir::Temporary(temp.join(format!("mosaik-{uid}"))));
    let mut dirs: Vec<_> = sessions.chain(temporary).collect();
    dirs.dedup();
    dirs
}

/// The user id with which this process creates files.
static UID: LazyLock<Option<u32>> = LazyLock::new(sys::uid);

fn check_directory(path: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    let refuse = |reason| Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
    if !metadata.is_dir() {
        return refuse("the path is not a directory");
    }
    if UID.is_none_or(|uid| !sys::is_owner(&metadata, uid)) {
        return refuse("the directory is owned by another user");
    }
    if sys::is_writable_by_others(&metadata) {
        return refuse("the directory is writable by other users");
    }
    Ok(())
}

fn create_dir(path: &Path) -> io::Result<()> {
    let mut builder = fs::DirBuilder::new();
    sys::make_private(builder.recursive(true));
    builder.create(path)
}

/// Creates a file that only this user can read.
pub(super) fn create_private(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    sys::open_private(options.write(true).create_new(true));
    options.open(path)
}

/// Returns true if `path` refers to this open file.
pub(super) fn same_file(file: &File, path: &Path) -> io::Result<bool> {
    match fs::symlink_metadata(path) {
        Ok(metadata) => Ok(sys::identity(&metadata) == sys::identity(&file.metadata()?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(unix)]
mod sys {
    use std::{
        env,
        fs::{self, DirBuilder, Metadata, OpenOptions},
        hash::{BuildHasher, RandomState},
        os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt},
    };

    /// Returns the effective user id from `/proc`, or else the owner of a newly created file. The
    /// owner of `/proc/self` cannot be used, because it is root for a privileged program.
    pub(super) fn uid() -> Option<u32> {
        let status = fs::read_to_string("/proc/self/status").ok();
        let effective = status.as_deref().and_then(|status| {
            let ids = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
            ids.split_ascii_whitespace().nth(1)?.parse().ok()
        });
        effective.or_else(|| {
            let random = RandomState::new().hash_one(std::process::id());
            let path = env::temp_dir().join(format!("mosaik-probe-{random:016x}"));
            let file = super::create_private(&path).ok()?;
            drop(fs::remove_file(path));
            Some(file.metadata().ok()?.uid())
        })
    }

    pub(super) fn is_owner(metadata: &Metadata, uid: u32) -> bool {
        metadata.uid() == uid
    }

    pub(super) fn is_writable_by_others(metadata: &Metadata) -> bool {
        metadata.mode() & 0o022 != 0
    }

    pub(super) fn make_private(builder: &mut DirBuilder) {
        builder.mode(0o700);
    }

    pub(super) fn open_private(options: &mut OpenOptions) {
        options.mode(0o600);
    }

    pub(super) fn identity(metadata: &Metadata) -> (u64, u64) {
        (metadata.dev(), metadata.ino())
    }

    /// Returns true in a systemd service with a private `/tmp`.
    pub(super) fn has_private_tmp() -> bool {
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        is_private_tmp(&mounts)
    }

    /// Returns true if `mountinfo` shows a systemd private directory (field 4) mounted at `/tmp`
    /// (field 5).
    pub(super) fn is_private_tmp(mounts: &str) -> bool {
        mounts.lines().any(|line| {
            let mut words = line.split(' ').skip(3);
            words.next().is_some_and(|what| what.contains("/systemd-private-"))
                && words.next() == Some("/tmp")
        })
    }
}

/// Stubs that disable the host book on non-Unix systems, where file locks block readers and there
/// are no numeric user ids.
#[cfg(not(unix))]
mod sys {
    use std::fs::{DirBuilder, Metadata, OpenOptions};

    pub(super) const fn uid() -> Option<u32> {
        None
    }

    pub(super) const fn is_owner(_: &Metadata, _: u32) -> bool {
        false
    }

    pub(super) const fn is_writable_by_others(_: &Metadata) -> bool {
        true
    }

    pub(super) const fn make_private(_: &mut DirBuilder) {}

    pub(super) const fn open_private(_: &mut OpenOptions) {}

    pub(super) const fn identity(_: &Metadata) {}

    pub(super) const fn has_private_tmp() -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(path: &str) -> Dir {
        Dir::Session(path.into())
    }

    #[test]
    fn an_explicit_directory_is_the_only_candidate() {
        let dirs = choose(Some("/a".into()), Some("/x".into()), "/t".into(), Some(7));
        assert_eq!(dirs, [Dir::Named("/a".into())]);
    }

    #[test]
    fn shells_services_and_cron_share_a_directory() {
        let choose = |xdg: Option<&str>| choose(None, xdg.map(Into::into), "/t".into(), Some(7));
        let everywhere = [session("/run/user/7/mosaik"), Dir::Temporary("/t/mosaik-7".into())];
        for of_a_service in [None, Some("relative"), Some(""), Some("/run/user/7")] {
            assert_eq!(choose(of_a_service), everywhere, "{of_a_service:?}");
        }
        let own = choose(Some("/x"));
        assert_eq!(own[0], session("/x/mosaik"));
        assert_eq!(own[1..], everywhere);
        assert_eq!(super::choose(None, None, "/t".into(), None), [], "on a platform without users");
    }

    #[cfg(unix)]
    #[test]
    fn the_temporary_directory_is_used_after_logout() {
        let dir = mosaik_testkit::TempDir::absent_in(env::temp_dir());
        let (session, temporary) = (dir.join("session"), dir.join("temporary"));
        create_dir(&session).unwrap();
        let directories = Directories::new(vec![
            Dir::Session(session.join("mosaik")),
            Dir::Temporary(temporary.clone()),
        ]);
        assert_eq!(directories.create_first().unwrap(), session.join("mosaik"));
        fs::remove_dir_all(&session).unwrap();
        assert_eq!(directories.create_first().unwrap(), temporary);
        create_dir(&session).unwrap();
        assert_eq!(directories.create_first().unwrap(), session.join("mosaik"));
        assert_eq!(directories.existing().count(), 2, "both are read");
    }

    #[cfg(unix)]
    #[test]
    fn a_private_tmp_is_detected() {
        let of =
            |root: &str| format!("36 35 8:1 / / rw - ext4 /dev/a rw\n58 36 8:1 {root} /tmp rw");
        assert!(sys::is_private_tmp(&of("/tmp/systemd-private-1f-app.service-Xy/tmp")));
        assert!(!sys::is_private_tmp(&of("/tmp")));
    }
}
