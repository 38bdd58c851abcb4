//! Asks a node what its backup has to contain, and reports what the backup may lack (STORE-24).

use std::time::Duration;

use mosaik_driver::{
    backup::{GroupInfo, Manifest},
    groups::control::{Findings, GroupState, Operation, Response},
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
        let mut groups = {
            let _waiting = console.waiting("the node");
            node.groups().await.map_err(|why| format!("{why}. {ADVICE}"))?
        };
        let mut node = node.auditing(Scope::Backup);
        loop {
            let response = session.request(&node, &plan(groups.clone(), &Operation::Sync)).await?;
            let results = groups.iter().zip(&response.results);
            let failed = results.filter_map(|(group, it)| Some((group, it.as_ref().err()?)));
            let Some((group, why)) = failed.min_by_key(|(group, _)| group.last == 0) else {
                return Ok(Self::of_barrier(&groups, response));
            };
            // A group without writes has one voter, and takes longer than a read to replace it.
            let elapsed = console.now().saturating_sub(begun) + POLL;
            if group.last > 0 || elapsed >= session.target.timeout {
                return Err(format!("{}: {}. {ADVICE}", title(group), format::clean(why)).into());
            }
            console.sleep(POLL).await;
            node = node.with_timeout(session.target.timeout.saturating_sub(elapsed));
            groups = response.groups;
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
            if self.is_confirmed(group) {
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
        }
    }

    /// `synced` has the groups as they were before the request. A program may have opened or closed
    /// some since.
    fn of_barrier(synced: &[GroupState], response: Response) -> Self {
        let Response { groups: mut open, findings, confirmations, .. } = response;
        // An older node does not say what it has confirmed, and counts an empty group as synced.
        let confirmations = confirmations.unwrap_or_else(|| {
            let filled = synced.iter().filter(|group| group.committed > 0 || group.is_online());
            filled
                .map(|it| Confirmation { id: it.id, lineage: it.lineage, index: it.committed })
                .collect()
        });
        for group in synced {
            if !open.iter().any(|it| it.id == group.id) {
                open.push(group.clone());
            }
        }
        Self { asked: Asked::Quorum(confirmations), open, findings: findings.unwrap_or_default() }
    }

    fn is_confirmed(&self, saved: &GroupInfo) -> bool {
        matches!(&self.asked, Asked::Quorum(all) if all.iter().any(|it| it.is_met_by(saved)))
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
        // An empty group has one voter, which confirms it without hearing from any other node.
        let mut filled = manifest.groups.iter().filter(|group| !group.last.is_zero());
        match self.asked {
            Asked::Nobody => Some("no running node was asked"),
            Asked::Node => Some("no quorum was asked"),
            Asked::Quorum(_) if filled.any(|group| self.is_confirmed(group)) => None,
            Asked::Quorum(_) => Some("no quorum has confirmed any of its data"),
        }
    }
}
