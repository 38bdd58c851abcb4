//! `mosaik backup` and `mosaik restore`.

use std::{
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
};

use clap::Args;
use mosaik::{
    PeerId,
    backup::{Manifest, RestoreOptions},
};
use mosaik_operator::internal::{
    self as operator, Console as _, Failure,
    remote::{self, Remote},
};

use super::{
    console::{Consent, Terminal, block_on},
    outcome::exit_code,
    remote::{Access, REMOTE},
    spool::Spool,
};
use crate::{
    input,
    process::{self, Outcome},
    restriction::{Empty, Restriction as _},
};

const INTERRUPTED: &str = "interrupted; no backup was written";

#[derive(Args)]
#[command(override_usage = "mosaik backup [OPTIONS] <DATA_DIR> <FILE>
       mosaik backup [OPTIONS] --remote <FILE>")]
pub(crate) struct Backup {
    /// The node's data directory; omit it with --remote
    #[arg(value_name = "DATA_DIR")]
    first: PathBuf,
    /// The backup file, or - for standard output; an earlier backup at this path is replaced,
    /// but one that may be stale is saved beside it as FILE.stale
    #[arg(value_name = "FILE", required_unless_present_any = REMOTE)]
    second: Option<PathBuf>,
    /// Replace FILE and exit with 0 even if the backup may lack acknowledged writes, such as that of a
    /// stopped member
    #[arg(long)]
    allow_stale: bool,
    #[command(flatten)]
    access: Access,
}

#[derive(Args)]
pub(crate) struct Restore {
    /// The backup file, or - for standard input
    file: PathBuf,
    /// The data directory of the new cluster's first member; created if it is missing
    #[arg(value_name = "DATA_DIR", required_unless_present = "check")]
    #[arg(value_parser = input::path())]
    dir: Option<PathBuf>,
    /// Restore only this group, collection or store, after it was deleted; the others keep their data
    #[arg(short, long, value_name = "NAME", value_parser = input::name)]
    #[arg(restriction = Empty::Refused)]
    group: Option<String>,
    /// Only verify the backup and list its contents
    #[arg(long, restriction = Empty::Refused)]
    check: bool,
    /// Replace the groups in a directory that is not empty, and keep their files
    #[arg(long)]
    replace: bool,
    /// Restore the entries of eventual collections as new writes, which undoes later removals on all members
    #[arg(long)]
    reinsert: bool,
    /// Refuse a backup of any other network
    #[arg(short, long, env = "MOSAIK_NETWORK", value_name = "NAME", value_parser = input::name)]
    #[arg(restriction = Empty::Refused)]
    network: Option<String>,
    /// The id of the node, if the program supplies its key with `with_secret_key`
    #[arg(long)]
    peer: Option<PeerId>,
    #[command(flatten)]
    consent: Consent,
}

impl Backup {
    pub(super) fn run(&self) -> Outcome {
        let is_remote = self.access.is_remote(self.second.is_some())?;
        let file = self.second.as_ref().unwrap_or(&self.first);
        let is_pipe = file == Path::new("-") || file == Path::new("/dev/stdout");
        if is_pipe && io::stdout().is_terminal() {
            return Err("standard output is a terminal; redirect it, or name a file".into());
        }
        input::SecretOption::print_warnings();
        let terminal = &if is_pipe { Terminal::piping() } else { Terminal::new() };
        let Self { first: dir, allow_stale, access, .. } = self;
        let timeout = access.timeout();
        let pipe = &mut io::stdout();
        exit_code(match (is_remote, is_pipe) {
            (false, false) => {
                let _signals = terminal.catch_signals()?;
                block_on(operator::backup(terminal, dir, file, *allow_stale, timeout))
                    .map_err(|why| if terminal.is_stopped() { INTERRUPTED.into() } else { why })
            }
            (false, true) => {
                block_on(operator::backup_to_pipe(terminal, dir, pipe, *allow_stale, timeout))
            }
            (true, false) => {
                access
                    .run(terminal, None, async |remote| download(remote, file, *allow_stale).await)?
                    .result
            }
            (true, true) => {
                access
                    .run(terminal, None, async |remote| {
                        remote.backup_to_pipe(pipe, *allow_stale).await
                    })?
                    .result
            }
        })
    }
}

/// Takes a remote backup. A signal ends it, and removes the unfinished file.
async fn download(
    remote: &mut Remote<'_>,
    file: &Path,
    allow_stale: bool,
) -> Result<Manifest, remote::Error> {
    let stop = process::interruption_or_hang_up().map_err(Failure::from)?;
    tokio::select! {
        result = remote.backup(file, allow_stale) => result,
        () = stop => Err(Failure::from(INTERRUPTED).into()),
    }
}

impl Restore {
    pub(super) fn run(&self) -> Outcome {
        if self.file != Path::new("-") {
            return exit_code(self.restore(&self.file));
        }
        // The transfer may be the longest step of the restore.
        let _mark = self.dir.as_deref().filter(|_| !self.check).map(operator::RestoreMark::new);
        let mut spool = Spool::new()?;
        let restored = spool.fill().and_then(|()| self.restore(&spool.path));
        exit_code(restored.map_err(|failure| spool.rename_in(failure)))
    }

    fn restore(&self, file: &Path) -> Result<(), Failure> {
        input::SecretOption::print_warnings();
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
            return operator::check_backup(&terminal, file, self.dir.as_deref(), &options)
                .map(drop);
        };
        block_on(operator::restore(&terminal, file, dir, &options))?;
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
        Ok(())
    }
}

/// Returns the command that hands a directory over to the service, if root owns it and its files.
/// The service's user is taken from the directory that it replaces, such as `data.old` beside `data`.
#[cfg(unix)]
fn chown_command(dir: &Path) -> Option<String> {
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
