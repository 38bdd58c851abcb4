//! `mosaik groups --wait redundant`.

use mosaik_driver::{
    groups::control::{Condition, Findings, GroupState, Response},
    internal::{
        audit::{closed_reason, unreadable},
        control::Scope,
    },
};

use super::{
    connection::Connection,
    failure::Fallible,
    format::{self, title},
    missing_groups,
    session::Session,
    target::{self, Target, is_stored},
};

/// The result of one check of the selected groups.
#[derive(Default)]
struct Report {
    groups: Vec<Checked>,
    findings: Findings,
}

struct Checked {
    group: GroupState,
    /// The reasons why the group is not redundant.
    reasons: Vec<String>,
}

/// Returns the last state of the groups, and the titles of those that are not redundant.
pub(super) async fn wait(session: &Session<'_>) -> Fallible<(Vec<GroupState>, Vec<String>)> {
    let console = session.console;
    let passed = |report: &Report| report.groups.iter().all(|checked| checked.reasons.is_empty());
    let report = session.poll("redundancy", |node| check(session, node), passed).await?;
    let mut groups = Vec::new();
    let mut late = Vec::new();
    for Checked { mut group, mut reasons } in report.groups {
        if is_stored(&group) {
            let named = group.clone();
            match session.on_disk(move |target| target.read(&named)).await {
                Ok(stored) => group = stored.unwrap_or(group),
                Err(error) if reasons.is_empty() => {
                    reasons.push(closed_reason(&group.id, &unreadable(&error.to_string())));
                }
                Err(_) => {}
            }
        }
        if !reasons.is_empty() {
            late.push(title(&group));
            if group.is_online() {
                group.condition = Condition::Online;
            }
        }
        // The state of an offline group has a better reason.
        if group.is_online() || is_stored(&group) {
            for why in reasons {
                console.err(&format!("{}: {}", title(&group), format::clean(&why)));
            }
        }
        groups.push(group);
    }
    missing_groups::warn(console, &report.findings);
    Ok((groups, late))
}

async fn check(session: &Session<'_>, node: Connection<'_>) -> Fallible<Report> {
    let target = session.target;
    let open = node.groups().await?;
    let stored = session.named_except(&open).await?;
    let is_unused =
        open.is_empty() && stored.iter().all(|group| group.condition == Condition::Eventual);
    if is_unused && !session.on_disk(|target| Ok(target.has_tombstones())).await? {
        return Err(target.no_groups());
    }
    let selected = select(target, open, stored)?;
    let ids: Vec<_> =
        selected.iter().filter(|group| !is_stored(group)).map(|group| group.id).collect();
    let Response { results, groups, findings, .. } =
        node.auditing(Scope::Redundancy).check_redundancy(ids.clone()).await?;
    let can_audit = findings.is_some();
    let mut findings = findings.unwrap_or_default();
    let (risks, is_starting) = (std::mem::take(&mut findings.risks), findings.is_starting);
    // A group that was opened or closed meanwhile has not been checked.
    let was_stored =
        |group: &GroupState| selected.iter().any(|old| old.id == group.id && is_stored(old));
    let stored = session.named_except(&groups).await?;
    let mut report = Report { groups: Vec::new(), findings };
    for group in select(target, groups, stored)? {
        let result = match ids.iter().position(|id| *id == group.id) {
            _ if group.condition == Condition::Eventual => Ok(()),
            Some(at) if at < results.len() => results[at].clone().map_err(String::from),
            _ if !is_stored(&group) || !was_stored(&group) => Err("not redundant".into()),
            _ if ids.is_empty() && (is_starting || !can_audit) => {
                Err("the program has not opened it yet".into())
            }
            _ => Ok(()),
        };
        report.groups.push(Checked { group, reasons: Vec::from_iter(result.err()) });
    }
    for risk in risks {
        match report.groups.iter_mut().find(|checked| checked.group.id == risk.id) {
            Some(checked) => checked.reasons.push(risk.reason),
            // Its storage is outside the data directory.
            None if target.group.is_none() => {
                let group = target::named(risk.id, risk.name, false);
                report.groups.push(Checked { group, reasons: vec![risk.reason] });
            }
            None => {}
        }
    }
    report.groups.retain(|checked| {
        checked.group.condition != Condition::Eventual || !checked.reasons.is_empty()
    });
    Ok(report)
}

/// Returns the selected groups, which are none on a host whose groups were all deleted.
fn select(
    target: &Target,
    open: Vec<GroupState>,
    mut stored: Vec<GroupState>,
) -> Fallible<Vec<GroupState>> {
    if target.group.is_some() {
        stored.retain(|group| group.condition == Condition::Closed);
    } else if open.is_empty() && stored.is_empty() {
        return Ok(Vec::new());
    }
    target.select_among(open, stored)
}
