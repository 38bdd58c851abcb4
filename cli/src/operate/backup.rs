//! `mosaik backup` and `mosaik restore`.

use std::{path::PathBuf, process::ExitCode};

use chrono::DateTime;
use clap::Args;
use mosaik::{
    PeerId,
    backup::{self, Manifest, RestoreOptions},
    groups::control::{GroupState, Operation},
};

use super::{
    console::{self, Consent},
    select::title,
    target::{self, Plan, Target},
};
use crate::{
    format,
    input::{self, DurationArg},
    process::{Fallible, Outcome},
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
        let synced = if self.allow_stale { Vec::new() } else { self.barrier()? };
        let manifest = backup::save(&self.dir, &self.file, console::progress())?;
        for (group, line) in manifest.groups.iter().zip(contents(&manifest)) {
            let confirmed = synced.iter().any(|synced| synced.id == group.id);
            outln!(
                "{line}{}",
                if confirmed { "" } else { " (other members may have later writes)" }
            );
        }
        for group in
            synced.iter().filter(|it| !manifest.groups.iter().any(|saved| saved.id == it.id))
        {
            errln!("{}: not saved: it has no data in this directory", title(group));
        }
        outln!("Saved {} to {:?}.", format::bytes(manifest.bytes as f64), self.file);
        Ok(ExitCode::SUCCESS)
    }

    /// Waits until a running node has every acknowledged write on disk, and returns its open groups.
    fn barrier(&self) -> Fallible<Vec<GroupState>> {
        const ADVICE: &str =
            "No backup was written. Pass --allow-stale to save what this member has";
        let target = Target { dir: self.dir.clone(), group: None, timeout: self.timeout };
        let Some(client) = target.connect()? else {
            target.stopped().map_err(|why| format!("{why}. {ADVICE}"))?;
            return Ok(Vec::new());
        };
        let response = console::waiting("the node", || client.call(Vec::new(), self.timeout.0));
        let groups = response.map_err(|why| format!("{why}. {ADVICE}"))?.groups;
        let plan: Plan = groups.iter().map(|group| (group.clone(), Operation::Sync)).collect();
        for (group, result) in groups.iter().zip(target.call(&client, &plan)?) {
            result.map_err(|why| format!("{}: {}. {ADVICE}", title(group), format::clean(&why)))?;
        }
        Ok(groups)
    }
}

impl Restore {
    pub(super) fn run(&self) -> Outcome {
        let manifest = backup::verify(&self.file, console::progress())?;
        let created = DateTime::from_timestamp((manifest.created.0 / 1_000).cast_signed(), 0);
        let created = created.unwrap_or_default();
        let mut options =
            RestoreOptions::default().with_replace(self.replace).with_reinsert(self.reinsert);
        if let Some(network) = &self.network {
            options = options.with_network(mosaik::NetworkId::from(network));
        }
        if let Some(peer) = self.peer {
            options = options.with_peer(peer);
        }
        if let Some(dir) = &self.dir {
            backup::check_restore(&manifest, dir, &options)?;
        }
        let Some(dir) = self.dir.as_ref().filter(|_| !self.check) else {
            contents(&manifest).for_each(|line| outln!("{line}"));
            outln!("The backup of {created} is intact.");
            return Ok(ExitCode::SUCCESS);
        };
        let replaced =
            if self.replace { " The groups in that directory are moved aside." } else { "" };
        let eventual = match (manifest.groups.iter().any(|group| group.eventual), self.reinsert) {
            (false, _) => "",
            (true, false) => {
                " Members that have seen entries of eventual collections removed will remove them \
                 again; --reinsert prevents that."
            }
            (true, true) => {
                " The entries of eventual collections become new writes, which undoes their later \
                 removal on all members."
            }
        };
        let plan = format!(
            "This creates a new cluster in {dir:?} from the backup of {created}. It will not have later \
             writes. Stop all members of the old cluster first.{replaced}{eventual}"
        );
        self.consent.ask(&plan, contents(&manifest))?;
        let restored = backup::restore(&self.file, dir, &options, console::progress())?;
        if let Some(kept) = restored.kept {
            outln!("The old files are in {kept:?}.");
        }
        outln!("Restored as {}.", restored.peer);
        #[cfg(unix)]
        if let Some(command) = chown_command(dir) {
            outln!(
                "Only root can open the directory. If the service runs as another user, first run:"
            );
            outln!("  {command}");
        }
        outln!("Start this node, then add members with empty data directories.");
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

/// Returns one line of description for each group in a backup.
fn contents(manifest: &Manifest) -> impl Iterator<Item = String> {
    manifest.groups.iter().map(|group| {
        let (name, size) = (title(&target::closed(group)), format::bytes(group.bytes as f64));
        if group.eventual {
            format!("{name}: {size}, eventual: merges with the other members after a restore")
        } else {
            format!("{name}: {size}, up to index {}", group.last.0)
        }
    })
}
