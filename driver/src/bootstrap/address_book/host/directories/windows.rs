//! The host book's directory on Windows, which an access control list (ACL) keeps private.

#![allow(unsafe_code, reason = "the standard library has no access to security descriptors")]

use std::{
    env,
    ffi::c_void,
    fs::{self, File, Metadata},
    io,
    os::windows::{
        ffi::OsStrExt as _,
        io::{AsRawHandle as _, FromRawHandle as _, OwnedHandle},
    },
    path::{self, Path, PathBuf},
    ptr::null_mut,
    slice,
};

use windows_sys::Win32::{
    Foundation::LocalFree,
    Security::{
        ACCESS_ALLOWED_ACE, ACE_HEADER, ACL,
        Authorization::{
            ConvertSidToStringSidW, ConvertStringSecurityDescriptorToSecurityDescriptorW,
            GetNamedSecurityInfoW, SDDL_REVISION_1, SE_FILE_OBJECT,
        },
        DACL_SECURITY_INFORMATION, GetAce, GetTokenInformation, OWNER_SECURITY_INFORMATION, PSID,
        SECURITY_ATTRIBUTES, TOKEN_QUERY, TOKEN_USER, TokenUser,
    },
    Storage::FileSystem::CreateDirectoryW,
    System::Threading::{GetCurrentProcess, OpenProcessToken},
};

use super::{
    Dir,
    acl::{Entry, Security},
};

/// The types of an ACL's entries that allow and deny access without a condition.
const ALLOWED: u8 = 0;
const DENIED: u8 = 1;

/// Returns the one directory of this user, which services and scheduled tasks have too.
pub(super) fn standard_dirs() -> Vec<Dir> {
    let local = env::var_os("LOCALAPPDATA").map(PathBuf::from).filter(|dir| dir.is_absolute());
    let temporary = || Some(env::temp_dir().join(format!("mosaik-{}", user().ok()?)));
    let local = local.map(|dir| dir.join("mosaik-runtime"));
    local.or_else(temporary).map(Dir::Named).into_iter().collect()
}

/// Fails unless this user owns the directory, and no other can change it or its files.
pub(super) fn check_access(path: &Path, _: &Metadata) -> io::Result<()> {
    security(path)?.check(&user()?)
}

/// Succeeds, because only an attempt to write would tell.
#[allow(clippy::unnecessary_wraps, reason = "the same signature as on Unix")]
pub(super) const fn check_writable(_: &Path) -> io::Result<()> {
    Ok(())
}

/// Creates a directory with its parents. Only this user has access, whatever the parent allows.
pub(super) fn create_dir(path: &Path) -> io::Result<()> {
    let path = path::absolute(path)?;
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    // In SDDL: the owner, and a protected ACL whose one entry is inherited by everything below.
    let text = wide(format!("O:{0}D:P(A;OICI;FA;;;{0})", user()?).encode_utf16())?;
    let mut descriptor = Allocation(null_mut());
    // SAFETY: `text` ends with a zero, and `descriptor` frees the result.
    succeeded(unsafe {
        ConvertStringSecurityDescriptorToSecurityDescriptorW(
            text.as_ptr(),
            SDDL_REVISION_1,
            &raw mut descriptor.0,
            null_mut(),
        )
    })?;
    let attributes = SECURITY_ATTRIBUTES {
        nLength: size_of::<SECURITY_ATTRIBUTES>() as u32,
        lpSecurityDescriptor: descriptor.0,
        bInheritHandle: 0,
    };
    let path = wide(path.as_os_str().encode_wide())?;
    // SAFETY: `path` ends with a zero, and the descriptor outlives the call.
    match succeeded(unsafe { CreateDirectoryW(path.as_ptr(), &raw const attributes) }) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created,
    }
}

/// Creates a file, which inherits the ACL of its directory.
pub(in super::super) fn create_private(path: &Path) -> io::Result<File> {
    File::create_new(path)
}

/// Returns true if no other user can read the files that are created in a directory.
pub(in super::super) fn hides_files(dir: &Path) -> bool {
    security(dir).is_ok_and(|security| user().is_ok_and(|user| security.limits_others(&user, 0)))
}

/// Returns true if `path` still exists. A record's name is used for only one file on Windows.
pub(in super::super) fn same_file(_: &File, path: &Path) -> io::Result<bool> {
    fs::exists(path)
}

pub(super) const fn has_private_tmp() -> bool {
    false
}

/// Returns the security identifier (SID) of the user that runs this process.
fn user() -> io::Result<String> {
    let mut token = null_mut();
    // SAFETY: the handle of the current process is always valid, and nothing else owns the token.
    let token = unsafe {
        succeeded(OpenProcessToken(GetCurrentProcess(), TOKEN_QUERY, &raw mut token))?;
        OwnedHandle::from_raw_handle(token)
    };
    // Aligned for `TOKEN_USER`, with room for the longest SID (68 bytes) after it.
    let mut buffer = [0_usize; 32];
    let mut size = size_of_val(&buffer) as u32;
    let into = buffer.as_mut_ptr().cast::<c_void>();
    // SAFETY: the call fills at most `size` bytes with a `TOKEN_USER` that points into the buffer.
    unsafe {
        succeeded(GetTokenInformation(
            token.as_raw_handle(),
            TokenUser,
            into,
            size,
            &raw mut size,
        ))?;
        sid_text((*into.cast::<TOKEN_USER>()).User.Sid)
    }
}

fn security(path: &Path) -> io::Result<Security> {
    let path = wide(path.as_os_str().encode_wide())?;
    let mut owner = null_mut();
    let mut acl = null_mut();
    let mut descriptor = Allocation(null_mut());
    // SAFETY: `path` ends with a zero, and `descriptor` frees the result.
    let code = unsafe {
        GetNamedSecurityInfoW(
            path.as_ptr(),
            SE_FILE_OBJECT,
            OWNER_SECURITY_INFORMATION | DACL_SECURITY_INFORMATION,
            &raw mut owner,
            null_mut(),
            &raw mut acl,
            null_mut(),
            &raw mut descriptor.0,
        )
    };
    if code != 0 {
        return Err(io::Error::from_raw_os_error(code.cast_signed()));
    }
    // Without an ACL, as on FAT, every user has full access.
    if owner.is_null() || acl.is_null() {
        let why = "the directory has no access control list";
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
    }
    // SAFETY: `owner` and `acl` point into the descriptor, which is still allocated.
    unsafe {
        let entries = (0..(*acl).AceCount).map(|index| entry(acl, index.into()));
        Ok(Security { owner: sid_text(owner)?, entries: entries.collect::<io::Result<_>>()? })
    }
}

/// Reads an entry. `acl` must point to a valid ACL.
unsafe fn entry(acl: *const ACL, index: u32) -> io::Result<Entry> {
    let mut entry = null_mut();
    // SAFETY: each entry starts with a header, whose type determines the layout of the rest.
    unsafe {
        succeeded(GetAce(acl, index, &raw mut entry))?;
        Ok(match (*entry.cast::<ACE_HEADER>()).AceType {
            ALLOWED => {
                let entry = entry.cast::<ACCESS_ALLOWED_ACE>();
                let sid = sid_text((&raw mut (*entry).SidStart).cast())?;
                Entry::Allow { sid, rights: (*entry).Mask }
            }
            DENIED => Entry::Deny,
            _ => Entry::Other,
        })
    }
}

/// Formats a SID as `S-1-…`. `sid` must point to a valid one.
unsafe fn sid_text(sid: PSID) -> io::Result<String> {
    let mut text = null_mut();
    // SAFETY: the call allocates a string that ends with a zero, which is freed after it is copied.
    unsafe {
        succeeded(ConvertSidToStringSidW(sid, &raw mut text))?;
        let _allocation = Allocation(text.cast());
        let length = (0..).take_while(|at| *text.add(*at) != 0).count();
        Ok(String::from_utf16_lossy(slice::from_raw_parts(text, length)))
    }
}

/// Terminates a string for a call of the system.
fn wide(units: impl Iterator<Item = u16>) -> io::Result<Vec<u16>> {
    let mut units: Vec<_> = units.collect();
    if units.contains(&0) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    units.push(0);
    Ok(units)
}

fn succeeded(result: i32) -> io::Result<()> {
    if result == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Memory that the system has allocated for the caller, or null.
struct Allocation(*mut c_void);

impl Drop for Allocation {
    fn drop(&mut self) {
        // SAFETY: the pointer is null or comes from `LocalAlloc`, and is freed only here.
        unsafe { LocalFree(self.0) };
    }
}
