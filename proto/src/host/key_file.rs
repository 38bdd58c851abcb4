//! Loading and saving secret key files.
//!
//! Losing a key loses the peer's identity, so an existing file is never overwritten. A new key is
//! written to a temporary file, which is linked to the final path only if that does not exist.

extern crate std;

use alloc::{format, string::String, vec::Vec};
use std::{
    ffi::OsString,
    io::{self, Read as _, Write as _},
    path::{Path, PathBuf},
};

use mosaik_os::internal::{
    Fsync,
    fs::{self, File},
    text,
};

use crate::{crypto::SecretKey, ids::Digest};

/// The maximum size of a key file in bytes.
const MAX_FILE_BYTES: u64 = 4_096;

impl SecretKey {
    /// Loads the key from `path`, or generates and saves one if the file does not exist. This keeps
    /// a program's peer id stable across restarts. A new file is readable only by its owner.
    ///
    /// The file holds the key as text (see [`FromStr`](core::str::FromStr)) or as 32 raw bytes.
    ///
    /// # Errors
    /// Fails if the file cannot be read or created, or does not contain a key. An existing file is
    /// never modified.
    ///
    /// # Panics
    /// Panics if the operating system cannot provide entropy.
    #[expect(clippy::disallowed_methods, reason = "the host's functions build on each other")]
    pub fn load_or_create(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = path.as_ref();
        match Self::load(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                create(path).map_err(|error| at(path, "cannot save the secret key", &error))
            }
            loaded => loaded,
        }
    }

    /// Loads the key from an existing file.
    ///
    /// # Errors
    /// Fails if the file is missing, cannot be read or does not contain a key.
    pub fn load(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = path.as_ref();
        let read = read(path).map_err(|error| at(path, "cannot read the secret key", &error));
        parse(&read?).map_err(|what| {
            let text = format!(
                "{} does not contain a secret key: {what}. The file was not modified; restore it \
                 from a backup, or move it away to start with a new peer id",
                path.display()
            );
            io::Error::new(io::ErrorKind::InvalidData, text)
        })
    }
}

fn at(path: &Path, what: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {what}: {error}", path.display()))
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let mut content = Vec::new();
    (&file).take(MAX_FILE_BYTES + 1).read_to_end(&mut content)?;
    warn_of_readers(path, &file);
    // A previous run may have crashed after creating the file but before syncing its directory.
    let _ = sync_directories(path);
    Ok(content)
}

/// Parses the contents of a key file, or describes why they are not a key.
fn parse(content: &[u8]) -> Result<SecretKey, String> {
    if content.is_empty() {
        return Err("it is empty".into());
    }
    if content.iter().all(|byte| *byte == 0) {
        return Err(format!(
            "it has {} bytes, all zero, possibly from a power failure",
            content.len()
        ));
    }
    if content.len() as u64 > MAX_FILE_BYTES {
        return Err("it is too long for a key file".into());
    }
    let is_text = |byte: &u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
    if let Ok(seed) = <&[u8; 32]>::try_from(content)
        && !seed.iter().all(is_text)
    {
        return Ok(SecretKey::from_bytes(seed));
    }
    let text = text::decode(content).map_err(|error| {
        format!("it has {} bytes of binary data, which are {error}", content.len())
    })?;
    text.parse().map_err(|error| format!("{error}"))
}

/// Generates a key and saves it at `path`. If another process wins the race, returns that key
/// instead.
#[expect(clippy::disallowed_methods, reason = "the host's functions build on each other")]
fn create(path: &Path) -> io::Result<SecretKey> {
    let key = SecretKey::generate();
    let folder = folder(path);
    fs::create_dir_all(folder)?;
    let new = temporary_path(path);
    let saved = save(&new, &format!("{key}\n")).and_then(|()| name(&new, path));
    // Remove the temporary file, unless it was renamed.
    let _ = fs::remove_file(&new);
    if !saved? {
        return SecretKey::load(path);
    }
    sync_directories(path)?;
    Ok(key)
}

fn save(new: &Path, text: &str) -> io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(new)?;
    file.write_all(text.as_bytes())?;
    match file.sync_all() {
        Err(error) if Fsync::is_unsupported(&error) => Ok(()),
        synced => synced,
    }
}

/// Publishes the temporary file `new` at `path`. Returns false, without overwriting it, if `path`
/// exists.
fn name(new: &Path, path: &Path) -> io::Result<bool> {
    match fs::hard_link(new, path) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        // Some file systems have no hard links: the file is renamed instead.
        Err(_) if !fs::exists(path)? => fs::rename(new, path).map(|()| true),
        Err(_) => Ok(false),
    }
}

fn folder(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."))
}

/// Returns a unique temporary path in the same directory.
#[expect(clippy::disallowed_methods, reason = "the host's functions build on each other")]
fn temporary_path(path: &Path) -> PathBuf {
    let mut name = path.file_name().map(OsString::from).unwrap_or_default();
    name.push(format!(".{:.16}.new", format!("{}", Digest::random())));
    path.with_file_name(name)
}

/// Syncs the file's directory and its ancestors, so that the path survives a crash.
fn sync_directories(path: &Path) -> io::Result<()> {
    let folder = fs::absolute(folder(path))?;
    for above in folder.ancestors().skip(1) {
        // Directories that cannot be opened are skipped.
        let _ = Fsync::directory(above);
    }
    Fsync::directory(&folder)
}

fn warn_of_readers(path: &Path, file: &File) {
    let mode = file.metadata().ok().and_then(|metadata| metadata.mode);
    if mode.is_some_and(|mode| mode & 0o077 != 0) {
        let path = path.display();
        tracing::warn!(%path, "other users can read this secret key and impersonate this peer; run chmod 600 on the \
         file");
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "these tests use real files and threads")]
mod tests {
    use std::{env, fs, thread};

    use alloc::string::ToString as _;
    use mosaik_testkit::TempDir;

    use super::*;

    /// Returns a temporary directory, and the path of a key file in a missing folder below it.
    fn key_path() -> (TempDir, PathBuf) {
        let dir = TempDir::absent_in(env::temp_dir());
        let path = dir.join("below").join("key");
        (dir, path)
    }

    #[test]
    fn a_key_file_is_created_once_and_is_private() {
        let (_dir, path) = key_path();
        let key = SecretKey::load_or_create(&path).unwrap();
        let again = SecretKey::load_or_create(&path).unwrap();
        assert_eq!(key.to_bytes(), again.to_bytes());
        assert_eq!(fs::read_to_string(&path).unwrap(), format!("{key}\n"));
        let files: Vec<_> = fs::read_dir(path.parent().unwrap()).unwrap().collect();
        assert_eq!(files.len(), 1, "nothing is left beside it: {files:?}");
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt as _;
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        }
    }

    #[test]
    fn concurrent_creators_get_the_same_key() {
        let (_dir, path) = key_path();
        let load = || SecretKey::load_or_create(&path).unwrap().to_bytes();
        let keys: Vec<_> = thread::scope(|scope| {
            let threads: Vec<_> = (0..8).map(|_| scope.spawn(load)).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        assert!(keys.iter().all(|key| *key == keys[0]));
    }

    #[test]
    fn an_invalid_file_is_reported_and_not_modified() {
        let (_dir, path) = key_path();
        let text = SecretKey::generate().to_string();
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        for (content, what) in [
            (&b""[..], "it is empty"),
            (&[0; 32], "all zero"),
            (&text.as_bytes()[1..], "found 63"),
            (&text.as_bytes()[32..], "found 32"),
            (b"-----BEGIN PRIVATE KEY-----", "at position 1"),
            (&[0xc3; 40], "40 bytes of binary data"),
            (&[b'a'; 5_000], "too long"),
        ] {
            fs::write(&path, content).unwrap();
            let error = SecretKey::load_or_create(&path).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
            let said = error.to_string();
            assert!(said.contains(what) && said.contains("move it away"), "{said}");
            assert_eq!(fs::read(&path).unwrap(), content, "left as it is");
        }
    }

    #[test]
    fn keys_that_others_saved_are_read() {
        let (_dir, path) = key_path();
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        let key = SecretKey::generate();
        let wide = format!("\u{feff}{key}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for content in [key.to_bytes().to_vec(), format!("{key}").into_bytes(), wide] {
            fs::write(&path, content).unwrap();
            assert_eq!(SecretKey::load_or_create(&path).unwrap().to_bytes(), key.to_bytes());
        }
    }
}
