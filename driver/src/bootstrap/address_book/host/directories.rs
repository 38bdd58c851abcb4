//! Selects, creates and checks the directories of the host address book.

#[cfg(any(windows, test))]
mod acl;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::{
    ffi::OsString,
    fs, io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

pub(super) use self::sys::{create_private, hides_files, same_file};
#[cfg(unix)]
use self::unix as sys;
#[cfg(windows)]
use self::windows as sys;
use crate::shared::env_flags::variable;

const OWNED_BY_ANOTHER: &str = "the directory is owned by another user";
const WRITABLE_BY_OTHERS: &str = "the directory is writable by other users";

/// The candidate directories of a host book. Each may be missing, unsafe, deleted or repaired at
/// any time.
///
/// One user's processes do not always see the same directory: a login creates `XDG_RUNTIME_DIR`,
/// the last logout removes it, and `cron` and system services do not have it. So records are
/// written to the first usable directory and read from all of them.
pub(super) struct Directories {
    dirs: Vec<Dir>,
    failure_logged: AtomicBool,
    /// True once the warning about a private `/tmp` has been logged.
    private_tmp_logged: AtomicBool,
}

/// A candidate directory, with the rule for creating it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(windows, allow(dead_code, reason = "Windows has one directory"))]
enum Dir {
    /// The only candidate, such as one that the user specified. It is always created, with its parents.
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
        Self::new(choose(variable("MOSAIK_RUNTIME_DIR")))
    }

    pub(super) fn at(path: PathBuf) -> Self {
        Self::new(vec![Dir::Named(path)])
    }

    const fn new(dirs: Vec<Dir>) -> Self {
        Self {
            dirs,
            failure_logged: AtomicBool::new(false),
            private_tmp_logged: AtomicBool::new(false),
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

    /// Returns why no directory can be written or created, and the remedy. Creates nothing.
    pub(super) fn problem(&self) -> Option<String> {
        let mut problem = "This user has no runtime directory".to_owned();
        // The last candidate is the one that does not depend on a login, so its failure is named.
        for dir in &self.dirs {
            let error = dir.check_usable().err()?;
            problem = format!("The runtime directory {:?} is unusable: {error}", dir.path());
        }
        Some(format!(
            "{problem}. Processes on this host find each other there, so set MOSAIK_RUNTIME_DIR, for \
             the nodes and for this command, to a directory that only their user can write to, such \
             as a new subdirectory of a volume."
        ))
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

    /// Warns once if this is a service with a private `/tmp`, which hides the book from other
    /// processes.
    fn warn_if_private(&self, dir: &Dir) {
        if let Dir::Temporary(path) = dir
            && !self.private_tmp_logged.load(Ordering::Relaxed)
            && sys::has_private_tmp()
            && !self.private_tmp_logged.swap(true, Ordering::Relaxed)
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

    /// Fails if the directory belongs to a login session that is not this user's.
    fn check_session(&self) -> io::Result<()> {
        match (self, self.path().parent()) {
            // Under `sudo` the session directory may belong to another user.
            (Self::Session(_), Some(session)) => check_directory(session),
            _ => Ok(()),
        }
    }

    /// Fails if a node could not create the directory, or write to it.
    fn check_usable(&self) -> io::Result<()> {
        self.check_session()?;
        match check_directory(self.path()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => {
                let nearest = self.path().ancestors().find(|it| it.exists());
                sys::check_writable(nearest.unwrap_or_else(|| Path::new(".")))
            }
        }
    }

    /// Creates the directory if it is missing.
    fn make(&self) -> io::Result<()> {
        self.check_session()?;
        match check_directory(self.path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                sys::create_dir(self.path())?;
                check_directory(self.path())
            }
            verdict => verdict,
        }
    }
}

/// Returns the candidate directories in order of preference. A directory specified by the user
/// excludes all others.
fn choose(specified: Option<OsString>) -> Vec<Dir> {
    let specified = specified.filter(|dir| !dir.is_empty());
    specified.map_or_else(sys::standard_dirs, |dir| vec![Dir::Named(dir.into())])
}

fn check_directory(path: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    if !metadata.is_dir() {
        return refuse("the path is not a directory");
    }
    sys::check_access(path, &metadata)
}

fn refuse(reason: &str) -> io::Result<()> {
    Err(io::Error::new(io::ErrorKind::PermissionDenied, reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_explicit_directory_is_the_only_candidate() {
        assert_eq!(choose(Some("/a".into())), [Dir::Named("/a".into())]);
    }

    #[test]
    fn there_is_a_problem_only_if_no_candidate_is_usable() {
        let dir = mosaik_testkit::TempDir::absent_in(std::env::temp_dir());
        let no_login = Dir::Session(dir.join("session/mosaik"));
        let temporary = dir.join("temporary");
        let directories = Directories::new(vec![no_login, Dir::Temporary(temporary.clone())]);
        assert_eq!(directories.problem(), None);
        assert!(!temporary.exists());

        sys::create_dir(&dir.join("other")).unwrap();
        fs::write(&temporary, "").unwrap();
        let problem = directories.problem().unwrap();
        assert!(
            problem.contains(&format!("{temporary:?} is unusable: the path is not a directory"))
        );
    }

    #[test]
    fn the_temporary_directory_is_used_after_logout() {
        let dir = mosaik_testkit::TempDir::absent_in(std::env::temp_dir());
        let (session, temporary) = (dir.join("session"), dir.join("temporary"));
        sys::create_dir(&session).unwrap();
        let directories = Directories::new(vec![
            Dir::Session(session.join("mosaik")),
            Dir::Temporary(temporary.clone()),
        ]);
        assert_eq!(directories.create_first().unwrap(), session.join("mosaik"));
        fs::remove_dir_all(&session).unwrap();
        assert_eq!(directories.create_first().unwrap(), temporary);
        sys::create_dir(&session).unwrap();
        assert_eq!(directories.create_first().unwrap(), session.join("mosaik"));
        assert_eq!(directories.existing().count(), 2, "both are read");
    }
}
