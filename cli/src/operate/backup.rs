//! `mosaik backup` and `mosaik restore`.

use std::{path::PathBuf, process::ExitCode};

use clap::Args;
use mosaik::{PeerId, backup::RestoreOptions, driver::operator};

use super::{
    console::{Consent, Terminal, block_on},
    outcome::exit_code,
    target::Target,
};
use crate::{
    input::{self, DurationArg},
    process::Outcome,
};

#[derive(Args)]
pub(crate) struct Backup {
    /// The node's data directory
    #[arg(value_name = "DATA_DIR")]
    dir: PathBuf,
    /// The backup file; an earlier backup at this path is replaced
    file: PathBuf,
    /// Save what a running member has on disk, without asking a quorum whether it is up to date
    #[arg(long)]
    allow_stale: bool,
    /// Timeout for the response of a quorum
    #[arg(long, value_name = "DURATION", default_value = Target::TIMEOUT)]
    timeout: DurationArg,
}

#[derive(Args)]
pub(crate) struct Restore {
    /// The backup file
    file: PathBuf,
    /// The data directory of the new cluster's first member; created if it is missing
    #[arg(value_name = "DATA_DIR", required_unless_present = "check")]
    dir: Option<PathBuf>,
    /// Restore only this group, collection or store, after it was deleted; the others keep their data
    #[arg(short, long, value_name = "NAME", value_parser = input::name)]
    group: Option<String>,
    /// Only verify the backup and list its contents
    #[arg(long)]
    check: bool,
    /// Replace the groups in a directory that is not empty, and keep their files
    #[arg(long)]
    replace: bool,
    /// Restore the entries of eventual collections as new writes, which undoes later removals on all members
    #[arg(long)]
    reinsert: bool,
    /// Refuse a backup of any other network
    #[arg(short, long, env = "MOSAIK_NETWORK", value_name = "NAME", value_parser = input::name)]
    network: Option<String>,
    /// The id of the node, if the program supplies its key with `with_secret_key`
    #[arg(long)]
    peer: Option<PeerId>,
    #[command(flatten)]
    consent: Consent,
}

impl Backup {
    pub(super) fn run(&self) -> Outcome {
        let terminal = Terminal::new();
        let Self { dir, file, allow_stale, timeout } = self;
        exit_code(block_on(operator::backup(&terminal, dir, file, *allow_stale, timeout.0)))
    }
}

impl Restore {
    pub(super) fn run(&self) -> Outcome {
        let terminal = self.consent.terminal();
        let mut options =
            RestoreOptions::default().with_replace(self.replace).with_reinsert(self.reinsert);
        if let Some(group) = &self.group {
            options = options.with_group(group);
        }
        if let Some(network) = &self.network {
            options = options.with_network(mosaik::NetworkId::from(network));
        }
        if let Some(peer) = self.peer {
            options = options.with_peer(peer);
        }
        let Some(dir) = self.dir.as_ref().filter(|_| !self.check) else {
            return exit_code(operator::check_backup(
                &terminal,
                &self.file,
                self.dir.as_deref(),
                &options,
            ));
        };
        block_on(operator::restore(&terminal, &self.file, dir, &options))?;
        #[cfg(unix)]
        if let Some(command) = chown_command(dir) {
            outln!(
                "Only root can open the directory. If the service runs as another user, first run:"
            );
            outln!("  {command}");
        }
        if self.group.is_some() {
            outln!("Start this node. When the group is online here, open it again on the others.");
        } else {
            outln!("Start this node, then add members with empty data directories.");
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Returns the command that hands a directory over to the service, if root owns it and its files.
/// The service's user is taken from the directory that it replaces, such as `data.old` beside `data`.
#[cfg(unix)]
fn chown_command(dir: &std::path::Path) -> Option<String> {
    use std::os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _};
    let dir = dir.canonicalize().ok()?;
    dir.metadata().ok().filter(|metadata| metadata.uid() == 0)?;
    // Root also owns the top of a volume that the service's user has written to through its group.
    let mut files = dir.read_dir().ok()?.flatten().filter(|it| it.file_name() != "lost+found");
    files.find(|file| file.metadata().is_ok_and(|metadata| metadata.uid() == 0))?;
    let prefix = [dir.file_name()?.as_bytes(), b"."].concat();
    let siblings = dir.parent()?.read_dir().into_iter().flatten().flatten();
    let owner = siblings
        .filter(|entry| entry.file_name().as_bytes().starts_with(&prefix))
        .filter_map(|entry| entry.path().join("key.pub").metadata().ok())
        .find(|metadata| metadata.uid() != 0)
        .map_or_else(|| "USER:".into(), |it| format!("{}:{}", it.uid(), it.gid()));
    Some(format!("chown -R {owner} '{}'", dir.display().to_string().replace('\'', r"'\''")))
}
