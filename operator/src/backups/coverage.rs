//! Asks a node what its backup has to contain, and reports what the backup may lack (STORE-24).

use std::time::Duration;

use mosaik_driver::{
    backup::{GroupInfo, Manifest},
    groups::control::{Findings, GroupState, Operation, Response},
    internal::{
        audit::NOT_SAVED,
        backup::{Confirmation, DISK_FAILED},
        control::Scope,
    },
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

const ADVICE: &str = "No backup was written. Pass --allow-stale to save what this member has";

/// What is known about a node just before its directory is saved.
#[derive(Default)]
pub(super) struct Coverage {
    asked: Asked,
    open: Vec<GroupState>,
    findings: Findings,
}

#[derive(Default)]
enum Asked {
    /// The node is stopped, or does not respond.
    #[default]
    Nobody,
    Node,
    Quorum(Vec<Confirmation>),
}

impl Coverage {
    /// Waits until a running node has every acknowledged write of its open groups on disk.
    pub(super) async fn confirm(session: &Session<'_>) -> Fallible<Self> {
        let console = session.console;
        let begun = console.now();
        let Some(node) = session.connect()? else {
            session.target.stopped().map_err(|why| format!("{why}. {ADVICE}"))?;
            return Ok(Self::default());
        };
        let mut open = {
            let _waiting = console.waiting("the node");
            node.groups().await.map_err(|why| format!("{why}. {ADVICE}"))?
        };
        let mut node = node.auditing(Scope::Backup);
        let mut pending = open.clone();
        let mut confirmations = Vec::new();
        loop {
            let response = session.request(&node, &plan(pending.clone(), &Operation::Sync)).await?;
            let Response { results, groups, findings, confirmations: reported, .. } = response;
            let elapsed = console.now().saturating_sub(begun) + POLL;
            let remaining = session.target.timeout.saturating_sub(elapsed);
            // Only the groups that have failed are asked again: the last round may be too short for any.
            for (group, result) in std::mem::take(&mut pending).into_iter().zip(results) {
                let after = groups.iter().find(|it| it.id == group.id);
                match result {
                    Ok(()) => {}
                    Err(why) if group.last > 0 || why == DISK_FAILED || remaining.is_zero() => {
                        let why = format::clean(&why);
                        return Err(format!("{}: {why}. {ADVICE}", title(&group)).into());
                    }
                    // A group without writes has one voter, and takes longer than a read to replace it.
                    Err(_) => pending.extend(after.cloned()),
                }
            }
            confirmations.extend(reported);
            if pending.is_empty() {
                // The program may have opened or closed groups meanwhile.
                open.retain(|group| !groups.iter().any(|it| it.id == group.id));
                open.extend(groups);
                let findings = findings.unwrap_or_default();
                return Ok(Self { asked: Asked::Quorum(confirmations), open, findings });
            }
            console.sleep(POLL).await;
            node = node.with_timeout(remaining);
        }
    }

    /// Like [`confirm`](Self::confirm), without a quorum.
    pub(super) async fn survey(session: &Session<'_>) -> Self {
        let Ok(Some(node)) = session.connect() else { return Self::default() };
        // The node waits for nothing, and a hung one must not hold up its backup.
        let node = node.with_timeout(Duration::ZERO).auditing(Scope::Backup);
        let _waiting = session.console.waiting("the node");
        let Ok(Response { groups, findings, .. }) = node.call(Vec::new()).await else {
            return Self::default();
        };
        Self { asked: Asked::Node, open: groups, findings: findings.unwrap_or_default() }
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
        for group in &self.open {
            if !manifest.groups.iter().any(|saved| saved.id == group.id) {
                console.err(&format!("{}: {NOT_SAVED}", title(group)));
            }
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
        } else if !self.confirmed_data(manifest).any(|it| it.has_other_voter) {
            // A node cannot tell whether it is alone or cut off.
            console.err(
                "note: no other node has confirmed data of this backup, so it is stale if others have \
                 groups or writes that have not reached this one",
            );
        }
    }

    fn confirmation(&self, saved: &GroupInfo) -> Option<&Confirmation> {
        let Asked::Quorum(all) = &self.asked else { return None };
        all.iter().find(|it| it.is_met_by(saved))
    }

    /// Leaves out empty groups, which new nodes can form while they are cut off from the others.
    fn confirmed_data(&self, manifest: &Manifest) -> impl Iterator<Item = &Confirmation> {
        let filled = manifest.groups.iter().filter(|group| !group.last.is_zero());
        filled.filter_map(|group| self.confirmation(group))
    }

    /// Explains an unconfirmed copy that the user expects to be up to date.
    fn group_warning(&self, saved: &GroupInfo) -> Option<&'static str> {
        if saved.eventual || !matches!(self.asked, Asked::Quorum(_)) {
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
        match self.asked {
            Asked::Nobody => Some("no running node was asked"),
            Asked::Node => Some("no quorum was asked"),
            Asked::Quorum(_) if self.findings.is_starting => {
                Some("the node has just started, and may not have opened all of its groups")
            }
            Asked::Quorum(_) if self.confirmed_data(manifest).next().is_some() => None,
            Asked::Quorum(_) => manifest
                .groups
                .iter()
                .any(is_unconfirmed)
                .then_some("no quorum has confirmed any of its data"),
        }
    }
}
