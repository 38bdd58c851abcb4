//! The commands of the `mosaik` CLI, run as processes on a simulated host.

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::BoxFuture;
use mosaik_driver::{
    Network,
    backup::{Manifest, Progress, RestoreOptions},
    groups::control::GroupState,
};
use mosaik_operator::internal::{
    self as operator, Console, Failure, Goal, Target,
    remote::{self, Remote},
};
use mosaik_proto::{PeerId, host::fs, rng::Rng, streams::Predicate, time::Instant};

use super::{settings::DATA_DIR, shared::lock, workload::Collection};
use crate::executor::Host;

/// The `--timeout` of every command.
pub(super) const TIMEOUT: Duration = Duration::from_secs(15);

/// The groups that a command has listed, or its failure.
pub(super) type Output = Result<Vec<GroupState>, Failure>;

#[derive(Clone, Debug)]
pub(super) enum Command {
    Groups(Option<Goal>),
    Transfer,
    Compact,
    Retire,
    RemoveMember(String),
    Recover,
    RecoverGroup(String),
    Backup { file: PathBuf, timeout: Duration, receipt: ReceiptSlot },
    Restore(PathBuf),
    CheckGroup { file: PathBuf, group: String },
    RestoreGroup { file: PathBuf, group: String, replace: bool },
    Delete(Collection),
}

/// Where a backup that is written leaves its result.
pub(super) type ReceiptSlot = Arc<Mutex<Option<Receipt>>>;

/// What a backup contains, and its error output. A scheduled job discards the other output.
#[derive(Debug)]
pub(super) struct Receipt {
    pub(super) manifest: Manifest,
    pub(super) warnings: Vec<String>,
    /// True if the exit code says that the backup may be stale.
    pub(super) has_failed: bool,
}

/// Where a remote command comes from, and where it goes.
pub(super) struct Route {
    pub(super) network: Network,
    /// The server. `None` accepts any.
    pub(super) node: Option<PeerId>,
    pub(super) timeout: Duration,
}

/// A terminal whose user passes `--yes`, and whose output goes to the trace.
struct Terminal {
    host: Host,
    rng: Mutex<Rng>,
    errors: Mutex<Vec<String>>,
}

impl Command {
    pub(super) async fn run(self, host: Host, rng: Rng) -> Output {
        let console = &Terminal::new(host, rng);
        let dir = Path::new(DATA_DIR);
        let mut target = Target { dir: dir.to_owned(), group: None, timeout: TIMEOUT };
        match self {
            Self::Groups(goal) => return operator::groups(console, &target, goal).await,
            Self::Transfer => operator::transfer(console, &target, None).await?,
            Self::Compact => operator::compact(console, &target).await?,
            Self::Retire => operator::retire(console, &target).await?,
            Self::RemoveMember(peer) => operator::remove_member(console, &target, &peer).await?,
            Self::Recover => operator::recover(console, &target).await?,
            Self::RecoverGroup(group) => {
                target.group = Some(group);
                operator::recover(console, &target).await?;
            }
            Self::Backup { file, timeout, receipt } => {
                let result = operator::backup(console, dir, &file, false, timeout).await;
                console.fill(&receipt, &file, result)?;
            }
            Self::Restore(file) => {
                operator::restore(console, &file, dir, &RestoreOptions::default()).await?;
            }
            Self::CheckGroup { file, group } => {
                let options = RestoreOptions::default().with_group(group);
                operator::check_backup(console, &file, None, &options)?;
            }
            Self::RestoreGroup { file, group, replace } => {
                let options = RestoreOptions::default().with_group(group).with_replace(replace);
                operator::restore(console, &file, dir, &options).await?;
            }
            Self::Delete(Collection { group, part, .. }) => {
                target.group = Some(group);
                operator::delete(console, &target, part.as_deref()).await?;
            }
        }
        Ok(Vec::new())
    }

    pub(super) const fn can_be_remote(&self) -> bool {
        matches!(self, Self::Groups(_) | Self::RemoveMember(_) | Self::Backup { .. })
    }

    /// Runs the command with `--remote`. Returns its output, and the node that was asked or has
    /// accepted it.
    pub(super) async fn run_remotely(
        self,
        host: Host,
        rng: Rng,
        route: Route,
    ) -> (Output, Option<PeerId>) {
        let console = &Terminal::new(host, rng);
        let Route { network, node, timeout } = route;
        let members = Predicate::everybody();
        let mut remote = Remote { console, network: &network, node, members, group: None, timeout };
        let result = match self {
            Self::Groups(None) => remote.members().await.map(|listing| listing.groups),
            Self::Groups(goal) => remote.groups(goal).await,
            Self::RemoveMember(peer) => remote.remove_member(&peer).await.map(|()| Vec::new()),
            Self::Backup { file, timeout, receipt } => {
                remote.timeout = timeout;
                let result = remote.backup(&file, false).await.map_err(failure_of);
                let output = console.fill(&receipt, &file, result).map(|()| Vec::new());
                return (output, remote.node);
            }
            _ => unreachable!("{self} has no remote form"),
        };
        (result.map_err(failure_of), remote.node)
    }
}

fn failure_of(error: remote::Error) -> Failure {
    match error {
        remote::Error::Failed(failure) => failure,
        error => format!("with --remote, {error}").into(),
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("`mosaik ")?;
        match self {
            Self::Groups(None) => f.write_str("groups"),
            Self::Groups(Some(Goal::Online)) => f.write_str("groups --wait online"),
            Self::Groups(Some(Goal::Redundant)) => f.write_str("groups --wait redundant"),
            Self::Transfer => f.write_str("transfer"),
            Self::Compact => f.write_str("compact"),
            Self::Retire => f.write_str("retire"),
            Self::RemoveMember(_) => f.write_str("remove-member"),
            Self::Recover => f.write_str("recover"),
            Self::RecoverGroup(group) => write!(f, "recover --group {group:?}"),
            Self::Backup { .. } => f.write_str("backup"),
            Self::Restore(_) => f.write_str("restore"),
            Self::CheckGroup { group, .. } => write!(f, "restore --check --group {group:?}"),
            Self::RestoreGroup { group, .. } => write!(f, "restore --group {group:?}"),
            Self::Delete(Collection { group, part: None, .. }) => write!(f, "delete {group:?}"),
            Self::Delete(Collection { group, part: Some(part), .. }) => {
                write!(f, "delete {group:?} --collection {part}")
            }
        }?;
        f.write_str("`")
    }
}

impl Terminal {
    const fn new(host: Host, rng: Rng) -> Self {
        Self { host, rng: Mutex::new(rng), errors: Mutex::new(Vec::new()) }
    }

    /// Verifies the file of a backup, which exists even if it may be stale, and passes on the failure.
    fn fill(
        &self,
        slot: &ReceiptSlot,
        file: &Path,
        result: Result<Manifest, Failure>,
    ) -> Result<(), Failure> {
        if let Ok(_) | Err(Failure::Problems(_)) = result {
            // The checks concern this backup, and not the earlier one that it has left in place.
            let stale = file.with_added_extension("stale");
            if result.is_err() && fs::is_present(&stale) {
                fs::rename(&stale, file)?;
            }
            let manifest = operator::check_backup(self, file, None, &RestoreOptions::default())?;
            let warnings = lock(&self.errors).clone();
            *lock(slot) = Some(Receipt { manifest, warnings, has_failed: result.is_err() });
        }
        result.map(drop)
    }
}

impl Console for Terminal {
    fn now(&self) -> Duration {
        // The host's monotonic clock starts again with each run of its program.
        self.host.world_now().since(Instant::ZERO)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(self.host.sleep(duration))
    }

    fn entropy(&self) -> [u8; 32] {
        lock(&self.rng).bytes()
    }

    fn out(&self, line: &str) {
        self.host.note(format_args!("mosaik: {line}"));
    }

    fn err(&self, line: &str) {
        lock(&self.errors).push(line.to_owned());
        self.out(line);
    }

    fn confirm(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    fn waiting(&self, _: &str) -> Box<dyn Send + '_> {
        Box::new(())
    }

    fn progress(&self) -> Box<dyn FnMut(Progress) + Send + '_> {
        Box::new(drop)
    }
}
