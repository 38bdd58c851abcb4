//! Follows the files with tokens and certificates.
//!
//! Unlike a `WatchedFile`, these are read in pairs, and an unreadable one can revoke. Each read opens the
//! path again, and so follows renames and symbolic links.

use std::{
    convert::Infallible,
    fmt, fs,
    io::{self, Read as _},
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::{task::spawn_blocking, time::sleep};

use crate::{input, process::Fallible};

/// The interval between reads of a file.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Paths that name a descriptor of this process, whose contents may be readable only once.
const DESCRIPTORS: [&str; 4] = ["-", "/dev/stdin", "/dev/fd", "/proc"];

pub(super) type Contents = Result<Vec<u8>, Unreadable>;

/// A file that is read repeatedly, or what a stream contained.
#[derive(Clone)]
pub(super) struct Source {
    path: PathBuf,
    /// The contents at the start.
    first: Vec<u8>,
    is_stream: bool,
}

/// Why a file could not be read.
#[derive(Clone, PartialEq)]
pub(super) struct Unreadable {
    cause: String,
    /// True if the file is there, and may have changed. False if it is missing, or for a failure of the
    /// host, such as a lack of descriptors.
    pub(super) hides_contents: bool,
}

/// What is made of `N` files.
pub(super) trait Reloaded<const N: usize> {
    fn sources(&self) -> [Source; N];

    /// Returns how many further reads must agree before the contents count as completely written.
    fn confirmations(_contents: &[Contents; N]) -> u32 {
        1
    }

    fn reload(&self, contents: &[Contents; N]);
}

impl Source {
    pub(super) fn open(path: &Path) -> Fallible<Self> {
        let is_stream = !path.is_file() || DESCRIPTORS.iter().any(|it| path.starts_with(it));
        Ok(Self { path: path.into(), first: input::read(path)?, is_stream })
    }

    pub(super) fn first(&self) -> &[u8] {
        &self.first
    }

    fn read(&self) -> Contents {
        use io::ErrorKind::{InvalidData, PermissionDenied};
        if self.is_stream {
            return Ok(self.first.clone());
        }
        read_regular(&self.path).map_err(|error| Unreadable {
            cause: format!("{self}: {error}"),
            hides_contents: [InvalidData, PermissionDenied].contains(&error.kind()),
        })
    }
}

/// JSON-61: reloads `target` whenever its files have changed, and then stayed the same.
pub(super) async fn follow<const N: usize, T: Reloaded<N>>(target: &T) -> Infallible {
    let sources = target.sources();
    let mut loaded = sources.clone().map(|source| Ok(source.first));
    let mut seen = loaded.clone();
    let mut repeats = 0_u32;
    loop {
        sleep(POLL_INTERVAL).await;
        let sources = sources.clone();
        let Ok(read) = spawn_blocking(move || sources.each_ref().map(Source::read)).await else {
            continue;
        };
        repeats = if read == seen { repeats.saturating_add(1) } else { 0 };
        seen = read;
        if seen != loaded && repeats >= T::confirmations(&seen) {
            target.reload(&seen);
            loaded.clone_from(&seen);
        }
    }
}

fn read_regular(path: &Path) -> io::Result<Vec<u8>> {
    let invalid = |why| Err(io::Error::new(io::ErrorKind::InvalidData, why));
    // Opening a named pipe would block.
    if !fs::metadata(path)?.is_file() {
        return invalid("not a regular file");
    }
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(input::MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > input::MAX_FILE_BYTES {
        return invalid("file is larger than the limit of 1 MiB");
    }
    Ok(bytes)
}

/// Decodes a file as editors save it. A stray byte spoils only its own line.
pub(super) fn text(bytes: &[u8]) -> String {
    input::text(bytes.into()).unwrap_or_else(|| String::from_utf8_lossy(bytes).into())
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.display().fmt(f)
    }
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)
    }
}
