//! The file `secret` of a runtime directory, which its user's private nodes prove to each other.

use std::{
    fs,
    io::{self, Write as _},
    path::Path,
};

use mosaik_proto::{Digest, links::Secrets};

use super::{
    HostBook,
    directories::{create_private, hides_files},
};

const FILE: &str = "secret";

impl HostBook {
    /// Returns the secret of each directory. The preferred one gets a secret if it has none. Blocks.
    pub(crate) fn secrets(&self) -> Vec<Secrets> {
        let directories = &self.inner.directories;
        if let Ok(dir) = directories.create_first()
            && hides_files(dir)
            && read(dir).is_none()
            && let Err(error) = write(dir)
        {
            directories.log_failure(dir, &error);
        }
        directories.existing().filter_map(read).collect()
    }
}

fn read(dir: &Path) -> Option<Secrets> {
    let secrets: Secrets = fs::read_to_string(dir.join(FILE)).ok()?.parse().ok()?;
    (secrets.count() == 1).then_some(secrets)
}

/// Nothing is synced, because a file that a power failure has damaged is replaced.
fn write(dir: &Path) -> io::Result<()> {
    let new = dir.join(format!("{FILE}.{}.new", Digest::random()));
    let written = writeln!(create_private(&new)?, "{}", Digest::random());
    let renamed = written.and_then(|()| fs::rename(&new, dir.join(FILE)));
    renamed.inspect_err(|_| drop(fs::remove_file(&new)))
}
