//! The host book's directories on Unix, which their owner and mode keep private.

use std::{
    env,
    ffi::OsString,
    fs::{self, DirBuilder, File, Metadata},
    hash::{BuildHasher, RandomState},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    sync::LazyLock,
};

use super::{Dir, OWNED_BY_ANOTHER, WRITABLE_BY_OTHERS, refuse};

/// The user id with which this process creates files.
static UID: LazyLock<Option<u32>> = LazyLock::new(uid);

/// Returns this user's candidate directories in order of preference.
pub(super) fn standard_dirs() -> Vec<Dir> {
    choose(env::var_os("XDG_RUNTIME_DIR"), env::temp_dir(), *UID)
}

/// Fails unless this user owns the directory, and no other can write to it.
pub(super) fn check_access(_: &Path, metadata: &Metadata) -> io::Result<()> {
    if *UID != Some(metadata.uid()) {
        return refuse(OWNED_BY_ANOTHER);
    }
    if metadata.mode() & 0o022 != 0 {
        return refuse(WRITABLE_BY_OTHERS);
    }
    Ok(())
}

/// Fails if this user cannot create files in the directory, as on a read-only file system.
pub(super) fn check_writable(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::access(path, rustix::fs::Access::WRITE_OK)?)
}

/// Creates a directory with its parents, for this user alone.
pub(super) fn create_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Creates a file that only this user can read.
pub(in super::super) fn create_private(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

/// Returns true, because [`create_private`] hides a file even in a directory that others can list.
pub(in super::super) const fn hides_files(_: &Path) -> bool {
    true
}

/// Returns true if `path` refers to this open file.
pub(in super::super) fn same_file(file: &File, path: &Path) -> io::Result<bool> {
    let identity = |metadata: Metadata| (metadata.dev(), metadata.ino());
    match fs::symlink_metadata(path) {
        Ok(metadata) => Ok(identity(metadata) == identity(file.metadata()?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns true in a systemd service with a private `/tmp`.
pub(super) fn has_private_tmp() -> bool {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    is_private_tmp(&mounts)
}

fn choose(xdg: Option<OsString>, temp: PathBuf, uid: Option<u32>) -> Vec<Dir> {
    let xdg = xdg.map(PathBuf::from).filter(|dir| dir.is_absolute());
    // Include the login runtime directory even if `XDG_RUNTIME_DIR` is not set.
    let session = uid.map(|uid| PathBuf::from(format!("/run/user/{uid}")));
    let sessions = xdg.into_iter().chain(session).map(|dir| Dir::Session(dir.join("mosaik")));
    let temporary = uid.map(|uid| Dir::Temporary(temp.join(format!("mosaik-{uid}"))));
    let mut dirs: Vec<_> = sessions.chain(temporary).collect();
    dirs.dedup();
    dirs
}

/// Returns the effective user id from `/proc`, or else the owner of a newly created file. The
/// owner of `/proc/self` cannot be used, because it is root for a privileged program.
fn uid() -> Option<u32> {
    let status = fs::read_to_string("/proc/self/status").ok();
    let effective = status.as_deref().and_then(|status| {
        let ids = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
        ids.split_ascii_whitespace().nth(1)?.parse().ok()
    });
    effective.or_else(|| {
        let random = RandomState::new().hash_one(std::process::id());
        let path = env::temp_dir().join(format!("mosaik-probe-{random:016x}"));
        let file = create_private(&path).ok()?;
        drop(fs::remove_file(path));
        Some(file.metadata().ok()?.uid())
    })
}

/// Returns true if `mountinfo` shows a systemd private directory (field 4) mounted at `/tmp`
/// (field 5).
fn is_private_tmp(mounts: &str) -> bool {
    mounts.lines().any(|line| {
        let mut words = line.split(' ').skip(3);
        words.next().is_some_and(|what| what.contains("/systemd-private-"))
            && words.next() == Some("/tmp")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shells_services_and_cron_share_a_directory() {
        let session = |path: &str| Dir::Session(path.into());
        let choose = |xdg: Option<&str>| choose(xdg.map(Into::into), "/t".into(), Some(7));
        let everywhere = [session("/run/user/7/mosaik"), Dir::Temporary("/t/mosaik-7".into())];
        for of_a_service in [None, Some("relative"), Some(""), Some("/run/user/7")] {
            assert_eq!(choose(of_a_service), everywhere, "{of_a_service:?}");
        }
        let own = choose(Some("/x"));
        assert_eq!(own[0], session("/x/mosaik"));
        assert_eq!(own[1..], everywhere);
        assert_eq!(super::choose(None, "/t".into(), None), [], "without a user id");
    }

    #[test]
    fn a_private_tmp_is_detected() {
        let of =
            |root: &str| format!("36 35 8:1 / / rw - ext4 /dev/a rw\n58 36 8:1 {root} /tmp rw");
        assert!(is_private_tmp(&of("/tmp/systemd-private-1f-app.service-Xy/tmp")));
        assert!(!is_private_tmp(&of("/tmp")));
    }
}
