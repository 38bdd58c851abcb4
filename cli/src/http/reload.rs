//! Follows the files with tokens and certificates.
//!
//! Unlike a `WatchedFile`, these are read in pairs, and an unreadable one can revoke.

use std::{
    convert::Infallible,
    fmt, fs,
    future::pending,
    io,
    path::{Path, PathBuf},
    time::Duration,
};

pub(super) use mosaik::__private::Contents;
use mosaik::__private::{FilePoller, read_up_to};
use tokio::{task::spawn_blocking, time::sleep};

use crate::{input, process::Fallible};

/// The interval between reads of a file.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Paths that name a descriptor of this process, whose contents may be readable only once.
const DESCRIPTORS: [&str; 4] = ["-", "/dev/stdin", "/dev/fd", "/proc"];

/// A file that is read repeatedly, or what a stream contained.
#[derive(Clone)]
pub(super) struct Source {
    path: PathBuf,
    /// The contents at the start.
    first: Vec<u8>,
    is_stream: bool,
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
}

/// JSON-61: reloads `target` whenever its files have changed, and then stayed the same.
pub(super) async fn follow<const N: usize, T: Reloaded<N>>(target: &T) -> Infallible {
    let sources = target.sources();
    let mut loaded = sources.clone().map(|source| Ok(source.first));
    let mut files = sources.map(|source| (FilePoller::new(&source.path, read_regular), source));
    loop {
        sleep(POLL_INTERVAL).await;
        let polled = spawn_blocking(move || {
            let reads = files.each_mut().map(|(poller, source)| match source.is_stream {
                true => (Ok(source.first.clone()), u32::MAX),
                false => poller.poll(),
            });
            (files, reads)
        });
        // Only a runtime that is stopping cancels the read.
        let Ok((returned, reads)) = polled.await else { pending().await };
        files = returned;
        let repeats = reads.iter().map(|(_, repeats)| *repeats).min().unwrap_or_default();
        let seen = reads.map(|(contents, _)| contents);
        if seen != loaded && repeats >= T::confirmations(&seen) {
            target.reload(&seen);
            loaded = seen;
        }
    }
}

fn read_regular(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a named pipe would block.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "not a regular file"));
    }
    read_up_to(path, input::MAX_FILE_BYTES >> 20)
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.display().fmt(f)
    }
}
