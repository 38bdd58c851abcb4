//! Asks a node what its backup has to contain, and reports what the backup may lack (STORE-24).
//!
//! A backup copies one member's files, and those do not show whether the member is up to date: it may
//! be behind, or cut off from a quorum that keeps writing. So the command takes three steps:
//!
//! 1. It has the node sync each open group, which is a linearizable read and a wait for the disk. The
//!    resulting [`Confirmation`] has an index that covers every write acknowledged so far.
//! 2. It saves the directory, whatever came of that. In an outage, a stale copy is better than none.
//! 3. It compares the saved logs with the confirmations. A successful sync alone would not do, because
//!    the files may have been replaced in between.
//!
//! [`Coverage`] does the first step and the last.

use mosaik_driver::{
    backup::{GroupInfo, Manifest},
    groups::control::{FailureReason, Findings, GroupState, Operation, Response},
    internal::{audit::NOT_SAVED, backup::Confirmation, control::Scope},
};

use super::describe;
use crate::{
    console::Console,
    failure::Fallible,
    format::{self, title},
    missing_groups,
    session::{POLL, Session, plan},
    target,
};

/// What is known about a node just before its directory is saved.
#[derive(Default)]
pub(super) struct Coverage {
    /// False if the node is stopped, or does not respond.
    has_responded: bool,
    /// The confirmations of all rounds.
    confirmations: Vec<Confirmation>,
    /// The groups that were open before the first round or after the last.
    open: Vec<GroupState>,
    /// What the node knows of data outside this backup, as of the last round.
    findings: Findings,
}

impl Coverage {
    /// Waits until a running node has every acknowledged write of its open groups on disk, and warns
    /// of each step that fails.
    pub(super) async fn confirm(session: &Session<'_>) -> Self {
        let mut coverage = Self::default();
        if let Err(why) = coverage.ask(session).await {
            session.console.err(&format!("warning: {}", format::clean(&why.to_string())));
        }
        coverage
    }

    /// Syncs the open groups, in rounds, until each has a final result or the command's time is up.
    ///
    /// A group with writes gets one attempt: if that finds no quorum, there is an outage, and the
    /// backup should not wait for its end. A group without writes may just be starting, which takes
    /// longer than a read. It is asked again, or a backup right after a start would fail needlessly.
    async fn ask(&mut self, session: &Session<'_>) -> Fallible<()> {
        let console = session.console;
        let begun = console.now();
        let Some(node) = session.connect()? else { return session.target.stopped() };
        self.open = {
            let _waiting = console.waiting("the node");
            node.groups().await?
        };
        let mut node = node.auditing(Scope::Backup);
        let mut pending = self.open.clone();
        loop {
            let response = session.request(&node, &plan(pending.clone(), &Operation::Sync)).await?;
            let Response { results, groups, findings, confirmations, .. } = response;
            // The pause before the next round counts already.
            let elapsed = console.now().saturating_sub(begun) + POLL;
            let remaining = session.target.timeout.saturating_sub(elapsed);
            // A confirmed group is not asked again, because the last round may be too short for any.
            for (group, result) in std::mem::take(&mut pending).into_iter().zip(results) {
                let after = groups.iter().find(|it| it.id == group.id);
                // A sync also succeeds, but confirms nothing, while an empty group waits for other nodes.
                let is_forming = after.is_some_and(|it| it.last == 0)
                    && !confirmations.iter().any(|it| it.id == group.id);
                // Waiting does not mend a disk.
                let is_final = group.last > 0 || result == Err(FailureReason::DiskFailed);
                match result {
                    Ok(()) if !is_forming || remaining.is_zero() => {}
                    Err(why) if is_final || remaining.is_zero() => {
                        let why = format::clean(&why.to_string());
                        console.err(&format!("{}: warning: {why}", title(&group)));
                    }
                    // The group is still forming, or replacing its voter. If it was closed, it drops out.
                    Ok(()) | Err(_) => pending.extend(after.cloned()),
                }
            }
            self.confirmations.extend(confirmations);
            if pending.is_empty() {
                // The program may have opened or closed groups meanwhile. A closed one stays listed,
                // so that it is reported if the backup lacks it.
                self.open.retain(|group| !groups.iter().any(|it| it.id == group.id));
                self.open.extend(groups);
                self.findings = findings.unwrap_or_default();
                self.has_responded = true;
                return Ok(());
            }
            console.sleep(POLL).await;
            node = node.with_timeout(remaining);
        }
    }

    /// Returns true if the backup may lack an acknowledged write to a group of this node. The groups
    /// of other nodes, and the writes that eventual collections have not received, do not count.
    pub(super) fn may_lack_writes(&self, manifest: &Manifest) -> bool {
        let is_doubtful =
            |it: &GroupInfo| self.confirmation(it).is_none() && self.group_warning(it).is_some();
        // An open group that is not saved is harmless only if it is empty and online. One that is
        // blocked may be empty just because it has not reached the members with the data.
        self.node_warning(manifest).is_some()
            || manifest.groups.iter().any(is_doubtful)
            || self.unsaved(manifest).any(|it| it.last > 0 || it.blocked.is_some())
            || !self.findings.risks.is_empty()
    }

    /// Prints the groups of the backup, and warns of all that it may lack.
    pub(super) fn report(&self, console: &dyn Console, manifest: &Manifest) {
        for group in &manifest.groups {
            if self.confirmation(group).is_some() {
                console.out(&describe(group));
                continue;
            }
            console.out(&format!("{} (other members may have later writes)", describe(group)));
            if let Some(why) = self.group_warning(group) {
                console.err(&format!("{}: warning: {why}", title(&target::closed(group))));
            }
        }
        for group in self.unsaved(manifest) {
            console.err(&format!("{}: {NOT_SAVED}", title(group)));
        }
        for risk in &self.findings.risks {
            let name = title(&target::named(risk.id, risk.name.clone(), false));
            console.err(&format!("{name}: {}", format::clean(&risk.reason)));
        }
        missing_groups::warn(console, &self.findings);
        if let Some(why) = self.node_warning(manifest) {
            console.err(&format!(
                "warning: this backup may be stale: {why}, so other nodes may have writes and \
                 groups that it lacks"
            ));
        } else if self.findings.is_starting {
            console.err(
                "warning: the node has just started, and may not have opened all of its groups",
            );
        } else if !self.confirmed_data(manifest).any(|it| it.has_other_voter) {
            // A node cannot tell whether it is alone or cut off.
            console.err(
                "note: no other node has confirmed data of this backup, so it is stale if others have \
                 groups or writes that have not reached this one",
            );
        }
    }

    fn confirmation(&self, saved: &GroupInfo) -> Option<&Confirmation> {
        self.confirmations.iter().find(|it| it.is_met_by(saved))
    }

    /// Returns the open groups that the backup does not have.
    fn unsaved(&self, manifest: &Manifest) -> impl Iterator<Item = &GroupState> {
        self.open.iter().filter(|open| !manifest.groups.iter().any(|saved| saved.id == open.id))
    }

    /// Leaves out empty groups, which new nodes can form while they are cut off from the others.
    fn confirmed_data(&self, manifest: &Manifest) -> impl Iterator<Item = &Confirmation> {
        let filled = manifest.groups.iter().filter(|group| !group.last.is_zero());
        filled.filter_map(|group| self.confirmation(group))
    }

    /// Explains an unconfirmed copy that the user expects to be up to date.
    fn group_warning(&self, saved: &GroupInfo) -> Option<&'static str> {
        // An eventual collection has no quorum to ask, and a silent node gets one warning for all.
        if saved.eventual || !self.has_responded {
            return None;
        }
        if self.open.iter().any(|group| group.id == saved.id) {
            return Some(
                "no quorum has confirmed this copy, so it may be stale. Check the group with \
                 `mosaik groups`, and repeat the backup or back up another member",
            );
        }
        // An empty store counts as missing, so the nodes that have the group are named (STORE-94).
        (!saved.last.is_zero()).then_some(
            "it is not open, so no quorum has confirmed this copy. To be sure of its last writes, \
             open it on its voters and repeat the backup",
        )
    }

    /// Explains why the node may not even know what it lacks.
    fn node_warning(&self, manifest: &Manifest) -> Option<&'static str> {
        let is_unconfirmed = |it: &GroupInfo| !it.eventual && self.confirmation(it).is_none();
        if !self.has_responded {
            Some("no running node was asked")
        } else if self.confirmed_data(manifest).next().is_some() {
            // The node is in touch with a cluster that has data, so the warnings of its groups suffice.
            None
        } else {
            manifest
                .groups
                .iter()
                .any(is_unconfirmed)
                .then_some("no quorum has confirmed any of its data")
        }
    }
}
