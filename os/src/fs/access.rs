//! Gives a file that will replace another one the owner, group and mode of that one (STORE-25).

use std::{io, path::Path};

use super::{File, Metadata};

impl File {
    /// Takes the owner, group, mode and, on Linux, the ACL of the regular file at `old`, if there is
    /// one. This file must be new and private, so that it never admits more users than the old one.
    ///
    /// Returns false if some users may have lost access, because this process may not give the file
    /// to them. On Windows, a new file has the permissions of its directory.
    pub fn take_access_of(&self, old: &Path) -> io::Result<bool> {
        let found = match super::symlink_metadata(old) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
            found => found?,
        };
        let (Some((user, group)), Some(mode)) = (found.owner, found.mode) else { return Ok(true) };
        let new = self.metadata()?;
        if !found.is_file() || is_planted(old, user, &new) {
            return Ok(false);
        }
        // The owner comes first, or the mode would apply to the group of this process for a moment.
        // A user who cannot give the file away may still be in its group.
        let has_both = new.owner == found.owner || self.change_owner(Some(user), group);
        let has_group = has_both || self.change_owner(None, group);
        let has_access = has_group && self.copy_acl(old).is_ok();
        // Otherwise the bits of the group would admit different users, so it gets what all have.
        let mode =
            if has_access { mode & 0o777 } else { mode & 0o707 | mode & (mode << 3) & 0o070 };
        // Some file systems, such as FAT, refuse to change the mode.
        let has_mode = new.mode == Some(mode) || self.set_mode(mode).is_ok();
        Ok(has_both && has_access && has_mode)
    }

    #[cfg_attr(not(unix), allow(unused_variables))]
    fn change_owner(&self, user: Option<u32>, group: u32) -> bool {
        #[cfg(unix)]
        if let Self::Real(file) = self {
            return std::os::unix::fs::fchown(file, user, Some(group)).is_ok();
        }
        false
    }

    /// Copies the ACL, or its absence: this file may have inherited one from its directory.
    #[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
    fn copy_acl(&self, old: &Path) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        if let Self::Real(file) = self {
            use rustix::{fs, io::Errno};
            const NAME: &str = "system.posix_acl_access";
            /// The kernel's `XATTR_SIZE_MAX`.
            const ACL_BYTES_MAX: usize = 64 * 1024;
            let mut acl = vec![0; ACL_BYTES_MAX];
            match fs::lgetxattr(old, NAME, &mut acl[..]) {
                Ok(length) => fs::fsetxattr(file, NAME, &acl[..length], fs::XattrFlags::empty())?,
                Err(Errno::NODATA) => match fs::fremovexattr(file, NAME) {
                    Err(Errno::NODATA | Errno::NOTSUP) => {}
                    removed => removed?,
                },
                Err(Errno::NOTSUP) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

/// Returns true for a stranger's file in a directory such as `/tmp`, where anyone could create one
/// to obtain the new contents. Linux's `fs.protected_regular` has the same rule.
fn is_planted(old: &Path, user: u32, new: &Metadata) -> bool {
    const STICKY_AND_PUBLIC: u32 = 0o1002;
    let owns = |it: &Metadata| it.owner.is_some_and(|(owner, _)| owner == user);
    let is_public = |mode: u32| mode & STICKY_AND_PUBLIC == STICKY_AND_PUBLIC;
    let dir = old.parent().filter(|dir| !dir.as_os_str().is_empty());
    let dir = super::metadata(dir.unwrap_or_else(|| Path::new(".")));
    !owns(new) && !dir.is_ok_and(|dir| owns(&dir) || !dir.mode.is_some_and(is_public))
}
