//! A copy of standard input, because a restore reads its backup several times.

use std::{
    env,
    fmt::Display,
    fs::{self, File, OpenOptions},
    io::{self, IsTerminal as _, Read as _, Write as _},
    path::PathBuf,
};

use mosaik::{__private::driver::backup::Parser, Digest};
use mosaik_operator::internal::Failure;

use crate::process::Fallible;

/// The size of one read of standard input.
const READ_BYTES: usize = 64 * 1024;
/// `FILE_FLAG_DELETE_ON_CLOSE`, which also applies when the process is killed.
#[cfg(windows)]
const DELETE_ON_CLOSE: u32 = 0x0400_0000;

/// A private temporary file. It holds unencrypted data, so the operating system is asked to remove
/// it however the process ends.
pub(super) struct Spool {
    file: File,
    /// The path with which this process opens the file.
    pub(super) path: PathBuf,
    /// True if the path is an entry of the temporary directory.
    is_named: bool,
}

impl Spool {
    pub(super) fn new() -> Fallible<Self> {
        if io::stdin().is_terminal() {
            return Err(
                "standard input is a terminal; pipe a backup into it, or name a file".into()
            );
        }
        let path = env::temp_dir().join(format!(
            "mosaik-{}.backup",
            const_hex::encode(&Digest::random().as_bytes()[..8])
        ));
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        #[cfg(windows)]
        std::os::windows::fs::OpenOptionsExt::custom_flags(&mut options, DELETE_ON_CLOSE);
        let file = options.open(&path).map_err(cannot_copy)?;
        Ok(match path_of_descriptor(&file).filter(|_| fs::remove_file(&path).is_ok()) {
            Some(path) => Self { file, path, is_named: false },
            None => Self { file, path, is_named: true },
        })
    }

    /// Copies standard input, and fails at the first bytes that cannot belong to a backup.
    pub(super) fn fill(&mut self) -> Result<(), Failure> {
        let mut parser = Parser::new(&self.path);
        let mut buffer = vec![0; READ_BYTES];
        loop {
            let bytes = match io::stdin().read(&mut buffer) {
                Ok(0) => break,
                Ok(count) => &buffer[..count],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(cannot_copy(error).into()),
            };
            parser.check(bytes)?;
            self.file.write_all(bytes).map_err(cannot_copy)?;
        }
        parser.finish()?;
        Ok(())
    }

    /// Replaces the name of the copy in a message.
    pub(super) fn rename_in(&self, failure: Failure) -> Failure {
        let Failure::Aborted(message) = failure else { return failure };
        message.replace(&format!("{:?}", self.path), "standard input").into()
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        if self.is_named {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Returns a path that opens the file even after it is unlinked, if the system has one.
#[cfg(unix)]
fn path_of_descriptor(file: &File) -> Option<PathBuf> {
    let descriptor = std::os::fd::AsRawFd::as_raw_fd(file);
    let paths =
        ["/proc/self/fd", "/dev/fd"].map(|dir| PathBuf::from(format!("{dir}/{descriptor}")));
    paths.into_iter().find(|path| path.is_file() && File::open(path).is_ok())
}

#[cfg(not(unix))]
const fn path_of_descriptor(_: &File) -> Option<PathBuf> {
    None
}

fn cannot_copy(error: impl Display) -> String {
    format!(
        "cannot copy standard input to {:?}: {error}; nothing was changed. TMPDIR chooses another directory",
        env::temp_dir()
    )
}
