//! Checks the invariants of groups from the inputs and outputs of their members.
//!
//! A lineage is one independently bootstrapped or recovered log of a group, like a cluster id.
//!
//! | file | invariant |
//! |---|---|
//! | `members.rs` | commands are applied consecutively; the commit index never decreases |
//! | `lineages.rs` | one leader per term; one command per index and one index per command; rejected commands are never applied; equal logs give equal states |
//! | `logs.rs` | log matching; committed entries are in every leader's log and are never truncated; successive voter sets overlap |
//! | `split_brain.rs` | a split brain never stops all lineages |
//! | `history.rs` | client operations are linearizable, and no acknowledged command is lost |

mod history;
mod lineages;
mod logs;
mod members;
mod split_brain;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use mosaik_proto::{
    Digest,
    groups::{Applying, Blocked, Index, Input, Notice, Output, Rejection, Status},
    ids::GroupId,
    internal::sorted::SortedMap,
    node::{Action, Event},
    raft::{Lineage, ReplicaId, Role},
    time::Instant,
};

pub use self::history::{Asked, History, Judged};
use self::{lineages::Lineages, logs::Logs, members::Member, split_brain::Stops};
use crate::net::Process;

/// Identifies a group member by its process and group.
pub(crate) type Part = (Process, GroupId);

/// Counters for the group activity of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// Commands that were acknowledged.
    pub committed: u64,
    /// Commands that were definitely rejected.
    pub rejected: u64,
    /// Commands whose outcome is unknown.
    pub unknown: u64,
    /// Linearizable reads that were answered.
    pub reads: u64,
    /// Reads that were not answered.
    pub failed_reads: u64,
    /// Leaders that were seen.
    pub leaders: u64,
    /// Commands applied by state machines.
    pub applied: u64,
    /// Writes submitted to log stores.
    pub persisted: u64,
    /// Snapshots that were installed.
    pub installed: u64,
    /// The number of times that a member abandoned its lineage for a different one.
    pub superseded: u64,
}

impl Figures {
    /// Adds the figures of another run.
    pub const fn add(&mut self, other: &Self) {
        self.committed += other.committed;
        self.rejected += other.rejected;
        self.unknown += other.unknown;
        self.reads += other.reads;
        self.failed_reads += other.failed_reads;
        self.leaders += other.leaders;
        self.applied += other.applied;
        self.persisted += other.persisted;
        self.installed += other.installed;
        self.superseded += other.superseded;
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { committed, rejected, unknown, reads, failed_reads, .. } = self;
        let Self { leaders, applied, persisted, installed, superseded, .. } = self;
        write!(
            f,
            "{committed} commands committed, {rejected} rejected, {unknown} unknown, {reads} \
             reads, {failed_reads} failed, {applied} applied, {persisted} writes, {leaders} \
             leaders, {installed} snapshots installed, {superseded} superseded"
        )
    }
}

/// Checks every member's actions against those of all others.
#[derive(Debug, Default)]
pub struct Groups {
    members: SortedMap<Part, Member>,
    lineages: Lineages,
    logs: Logs,
    stops: Stops,
    /// The requests of clients and their responses.
    pub history: History,
    figures: Figures,
    /// Lineages that members abandoned, each with the number of commands reported lost.
    left: BTreeMap<Lineage, u64>,
    /// The members that have led each lineage.
    leaders: BTreeSet<(Lineage, Part)>,
    /// The lineages that one of those has discarded.
    discarded: BTreeSet<Lineage>,
    /// Lineages that a conflict was reported with.
    conflicts: BTreeSet<Lineage>,
    /// Lineages forked from another. Members forget this once that log entry is compacted.
    forks: BTreeSet<Lineage>,
}

impl Groups {
    /// Counts of this run so far.
    #[must_use]
    pub const fn figures(&self) -> Figures {
        self.figures
    }

    /// Returns the abandoned lineages, each with the highest loss of commands that was reported.
    #[must_use]
    pub const fn left(&self) -> &BTreeMap<Lineage, u64> {
        &self.left
    }

    /// Returns true if a lineage had one voter, in memory, which never discarded it.
    pub(crate) fn ends_with_its_process(&self, lineage: Lineage) -> bool {
        !self.had_second_voter(lineage)
            && !self.has_disk(lineage)
            && !self.discarded.contains(&lineage)
    }

    /// Lineages that a conflict was reported with.
    #[must_use]
    pub const fn conflicts(&self) -> &BTreeSet<Lineage> {
        &self.conflicts
    }

    /// Returns true if a member reported that this lineage was forked from another, and so inherits
    /// that lineage's commands.
    #[must_use]
    pub fn is_fork(&self, lineage: Lineage) -> bool {
        self.forks.contains(&lineage)
    }

    /// Previews all actions of a step before any of them is executed.
    pub(crate) fn step<'a>(&mut self, process: Process, actions: impl Iterator<Item = &'a Action>) {
        for action in actions {
            let Action::Group { group, output } = action else { continue };
            let Some(member) = self.members.get_mut(&(process, *group)) else { continue };
            match output {
                Output::Status(status) => member.will_be(status.lineage),
                Output::Reset => member.will_reset(),
                _ => {}
            }
        }
    }

    /// Looks at an event that a process is about to handle.
    pub(crate) fn event(&mut self, process: Process, event: &Event) {
        let Event::Group { group, input } = event else { return };
        let part = (process, *group);
        match input {
            Input::Join(config) => {
                self.members.insert(part, Member::new(config.durable));
            }
            Input::Loaded(loaded) => {
                let Some(member) = self.members.get_mut(&part) else { return };
                self.logs.loaded(part, loaded);
                member.loaded(&loaded.stored);
            }
            Input::InstallFailed { .. } => {
                self.members.get_mut(&part).into_iter().for_each(Member::install_failed);
            }
            Input::Recover { .. } | Input::Yield { .. } => self.stops.overrule(),
            Input::Persisted(ticket) => self.logs.persisted(part, *ticket),
            _ => {}
        }
    }

    /// Checks an action of a process.
    ///
    /// # Errors
    /// Returns a description of the violated invariant.
    pub(crate) fn action(
        &mut self,
        now: Instant,
        process: Process,
        action: &Action,
    ) -> Result<(), String> {
        let Action::Group { group, output } = action else { return Ok(()) };
        let part = (process, *group);
        let found = self.output(now, part, output);
        found.map_err(|what| format!("{} {group:?}: {what}", process.host))
    }

    fn output(&mut self, _now: Instant, part: Part, output: &Output) -> Result<(), String> {
        let member =
            self.members.get_mut(&part).ok_or("the member produced output before joining")?;
        match output {
            Output::Persist { ticket, write } => {
                self.figures.persisted += 1;
                if !member.durable {
                    return Err("an in-memory member requested a disk write".into());
                }
                self.logs.write(part, *ticket, write, &self.lineages)
            }
            Output::Wipe => {
                self.logs.forget(part);
                Ok(())
            }
            Output::Apply(applying) => {
                let lineage = member.apply(applying)?;
                self.lineages.apply(lineage, applying)
            }
            Output::Install { snapshot, .. } => {
                self.figures.installed += 1;
                member.install(snapshot);
                Ok(())
            }
            Output::Reset => {
                member.reset();
                Ok(())
            }
            Output::Status(status) => self.status(part, status),
            Output::Notice(Notice::Superseded { lineage, lost }) => {
                self.figures.superseded += 1;
                if self.leaders.contains(&(*lineage, part)) {
                    self.discarded.insert(*lineage);
                }
                let most = self.left.entry(*lineage).or_default();
                *most = (*most).max(*lost);
                Ok(())
            }
            Output::Notice(Notice::Conflict(lineage)) => {
                self.conflicts.insert(*lineage);
                Ok(())
            }
            Output::Notice(Notice::Diverged { at }) => {
                Err(format!("state machines diverged at {at:?}"))
            }
            Output::Closed => {
                self.members.remove(&part);
                self.logs.forget(part);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn status(&mut self, part: Part, status: &Status) -> Result<(), String> {
        let Some(member) = self.members.get_mut(&part) else { return Ok(()) };
        member.status(status)?;
        let durable = member.durable;
        self.voters(status);
        let (Some(lineage), Some(replica)) = (status.lineage, status.replica) else {
            return Ok(());
        };
        if let Some(Blocked::Stopped(winner)) = status.blocked {
            self.stops.stop(lineage, winner)?;
        }
        if status.forked_from.is_some() {
            self.forks.insert(lineage);
        }
        if status.role == Role::Leader {
            self.leaders.insert((lineage, part));
            let new = self.lineages.lead(lineage, status.term, replica, durable)?;
            self.figures.leaders += u64::from(new);
            // A leader of an earlier term need not have what a later one committed.
            if new && self.lineages.leads_last(lineage, status.term) {
                self.logs.leads(part, lineage, &self.lineages)?;
            }
        }
        Ok(())
    }

    /// Returns the lineage whose commands a member is currently applying.
    pub(crate) fn lineage(&self, part: Part) -> Option<Lineage> {
        self.members.get(&part).and_then(Member::present)
    }

    /// Records the digest of a state machine that has applied all commands up to `at`.
    ///
    /// # Errors
    /// Fails if another member had a different digest at the same index.
    pub fn machine(&mut self, lineage: Lineage, at: Index, digest: Digest) -> Result<(), String> {
        self.figures.applied += 1;
        self.lineages.machine(lineage, at, digest)
    }

    /// Records that a client was told that its command is committed.
    ///
    /// # Errors
    /// Fails if the command was not applied at that index.
    pub fn acknowledged(
        &mut self,
        of: Option<Lineage>,
        command: u64,
        index: Index,
    ) -> Result<Lineage, String> {
        self.figures.committed += 1;
        let lineage = of.ok_or("a command is acknowledged outside of a lineage")?;
        self.lineages.acknowledge(lineage, command, index)?;
        Ok(lineage)
    }

    /// Records that a client was told that its command will never be committed.
    ///
    /// # Errors
    /// Fails if the command was applied.
    pub fn rejected(
        &mut self,
        of: Option<Lineage>,
        command: u64,
        why: Rejection,
    ) -> Result<(), String> {
        self.figures.rejected += 1;
        self.lineages.reject(of, command, why)
    }

    pub(crate) const fn unknown(&mut self) {
        self.figures.unknown += 1;
    }

    pub(crate) const fn read(&mut self, answered: bool) {
        if answered {
            self.figures.reads += 1;
        } else {
            self.figures.failed_reads += 1;
        }
    }

    /// Returns the acknowledged commands of a lineage, with their indexes.
    pub fn in_force(&self, lineage: Lineage) -> impl Iterator<Item = (u64, Index)> + '_ {
        self.lineages.in_force(lineage)
    }

    /// Returns the lineages in which at least one command was acknowledged.
    #[must_use]
    pub fn lineages(&self) -> Vec<Lineage> {
        self.lineages.with_acknowledged()
    }

    /// All lineages, each with the voters that were seen last.
    pub fn histories(&self) -> impl Iterator<Item = (Lineage, &[ReplicaId])> {
        self.lineages.histories()
    }

    /// Returns true if a lineage ever had a second voter, even as a replacement for the first.
    #[must_use]
    pub fn had_second_voter(&self, lineage: Lineage) -> bool {
        self.lineages.had_second_voter(lineage)
    }

    /// True if a member with a store ever led a lineage.
    #[must_use]
    pub fn has_disk(&self, lineage: Lineage) -> bool {
        self.lineages.has_disk(lineage)
    }

    /// True if a process takes part in a group.
    pub(crate) fn has_part(&self, process: Process) -> bool {
        self.members.keys().any(|(of, _)| *of == process)
    }

    /// Discards the state of a process that has exited.
    pub(crate) fn ended(&mut self, process: Process) {
        self.members.retain(|(of, _), _| *of != process);
        self.logs.ended(process);
    }

    /// Notes the voters that a status lists.
    fn voters(&mut self, status: &Status) {
        if let Some(lineage) = status.lineage {
            self.lineages.voters(lineage, status);
        }
    }
}

/// Commands of an [`Applying`], one by one; void ones are `None`.
fn commands(applying: &Applying) -> Result<Vec<Option<bytes::Bytes>>, String> {
    if applying.void {
        return Ok(vec![None; applying.count as usize]);
    }
    let items = mosaik_proto::streams::item::Items::new(applying.data.clone());
    let items: Result<Vec<_>, _> = items.map(|item| item.map(Some)).collect();
    let items = items.map_err(|error| error.to_string())?;
    if items.len() != applying.count as usize {
        return Err(format!(
            "batch contains {} commands but declares {}",
            items.len(),
            applying.count
        ));
    }
    Ok(items)
}
