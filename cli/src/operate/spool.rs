//! A copy of standard input, because a restore reads its backup several times.

use std::{
    env,
    fs::{self, OpenOptions},
    io::{self, IsTerminal as _},
    path::PathBuf,
};

use mosaik::Digest;
use mosaik_operator::internal::Failure;

use crate::process::Fallible;

/// A private temporary file, which is removed when this is dropped.
pub(super) struct Spool {
    pub(super) path: PathBuf,
}

impl Spool {
    pub(super) fn of_standard_input() -> Fallible<Self> {
        if io::stdin().is_terminal() {
            return Err(
                "standard input is a terminal; pipe a backup into it, or name a file".into()
            );
        }
        let dir = env::temp_dir();
        let failed = |error| {
            format!(
                "cannot copy standard input to {dir:?}: {error}; nothing was changed. TMPDIR chooses another directory"
            )
        };
        let path = dir.join(format!(
            "mosaik-{}.backup",
            const_hex::encode(&Digest::random().as_bytes()[..8])
        ));
        let mut options = OpenOptions::new();
        options.write(true).create_new(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let mut file = options.open(&path).map_err(failed)?;
        let spool = Self { path };
        io::copy(&mut io::stdin().lock(), &mut file).map_err(failed)?;
        Ok(spool)
    }

    /// Replaces the name of the copy in a message.
    pub(super) fn rename_in(&self, failure: Failure) -> Failure {
        let Failure::Aborted(message) = failure else { return failure };
        message.replace(&format!("{:?}", self.path), "standard input").into()
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}
