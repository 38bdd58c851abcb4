//! `mosaik recover` and `mosaik yield`, the two commands that can discard acknowledged writes.

use std::path::Path;

use mosaik_driver::{
    backup::{self, Prefix},
    groups::control::{Condition, GroupState, Operation},
    internal::{
        backup::{describe_intact, find_prefix, finish_interrupted},
        channel_dir::is_channel,
        data_dir::store_id,
    },
};
use mosaik_os::internal::fs;
use mosaik_proto::raft::Lineage;

use super::{
    connection::Connection,
    console::{Console, ask},
    failure::{Failure, Fallible, Problems},
    format::{clean, join, state, title},
    safety_copy, select,
    session::{Plan, Session, plan},
    target::{self, Target},
};

const WARNING: &str = "This forces a new cluster. Writes that this member does not have are lost. If the dropped \
                       voters are still running, it causes a split brain.";

/// Nodes do not compare their prefixes, because a corrupt store that is set aside takes no part in its group.
const COMPARE: &str = "Other voters may have a longer intact part, which they discard when they join this one. \
                       Read this plan on each voter first, and confirm it only where it keeps the highest index.";

/// Forces a new cluster from a running or stopped member, after quorum was lost permanently.
pub async fn recover(console: &dyn Console, target: &Target) -> Result<(), Failure> {
    let session = Session { console, target };
    match session.connect()? {
        Some(node) => recover_online(&session, &node).await,
        None => recover_offline(console, target).await,
    }
}

async fn recover_online(session: &Session<'_>, node: &Connection<'_>) -> Fallible<()> {
    let Session { console, target } = *session;
    let mut plan = Plan::new();
    let mut steps = Vec::new();
    let mut problems = Problems::default();
    let mut text = WARNING.to_owned();
    for group in settled(session, node).await? {
        let prefix = (group.condition == Condition::Waiting)
            .then(|| find_prefix(group.id, &target.dir.join(group.id.to_string())))
            .flatten();
        let step = match &prefix {
            Some(prefix) => salvage_step(prefix, target),
            None => step(&group, target.group.is_some()),
        };
        match step {
            Ok(step) => {
                if prefix.is_some_and(|prefix| !was_alone(&prefix, target)) {
                    text = format!("{WARNING}\n{COMPARE}");
                }
                steps.push(format!("{}: {step}", title(&group)));
                let operation = Operation::Recover(group.missing());
                plan.push((group, operation));
            }
            Err(why) => {
                let line = format!("{}: skipped ({}): {why}", title(&group), state(&group));
                if group.is_online() {
                    console.err(&line);
                } else {
                    problems.report(console, line);
                }
            }
        }
    }
    if target.group.is_none() {
        let stored = target.named_except(&node.groups().await?)?;
        for group in stored.iter().filter(|group| group.condition == Condition::Closed) {
            let advice = "open it and retry, or recover the stopped node";
            console.err(&format!("{}: skipped (closed): {advice}", title(group)));
        }
    }
    if plan.is_empty() {
        return Err("no group to recover; nothing was changed".into());
    }
    ask(console, &with_backup_note(&text, target), &steps).await?;
    safety_copy::before_recovery(session, &plan).await?;
    recheck(session, node, &plan).await?;
    problems.and(session.execute(node, &plan, "recovered").await?).into_result()
}

/// Waits for failure detection and returns the groups, which look online briefly after a crash.
async fn settled(session: &Session<'_>, node: &Connection<'_>) -> Fallible<Vec<GroupState>> {
    let mut online = session.open(node).await?;
    online.retain(GroupState::is_online);
    let probes = plan(online, &Operation::Sync);
    let results = session.call(node, &probes).await?;
    let failed = probes.iter().zip(results).filter(|(_, result)| result.is_err());
    let stale: Vec<_> = failed.map(|((group, _), _)| group.id).collect();
    let detected = |group: &GroupState| match group.condition {
        Condition::Online | Condition::Redundant => !stale.contains(&group.id),
        condition => condition != Condition::Offline,
    };
    session.wait("failure detection", detected).await
}

/// What recovery does to a group, or why the group is skipped. `named` is true if the user chose it.
fn step(group: &GroupState, named: bool) -> Result<String, &'static str> {
    match group.condition {
        Condition::NoQuorum => Ok(forced(group, &join(group.missing()))),
        Condition::Waiting if named => Ok(format!(
            "stop waiting for other nodes, and start from index {} without their data",
            group.last
        )),
        Condition::ReadOnly if named => Ok(format!(
            "accept writes again, and make the cluster {} read-only",
            join(group.other_cluster)
        )),
        Condition::Waiting => {
            Err("other nodes may have its data; name it with --group to start without them")
        }
        Condition::ReadOnly => Err(
            "name it with --group to stop the other cluster, or use `mosaik yield` to discard this one",
        ),
        Condition::Diverged => Err(
            "a connected leader lacks its writes; use `mosaik yield` to discard them, or stop that leader's cluster and retry",
        ),
        Condition::Online | Condition::Redundant => Err("it has a quorum"),
        Condition::Eventual => Err("it needs no quorum"),
        Condition::Offline | Condition::Closed => Err("`mosaik groups` shows the reason"),
    }
}

/// Like [`step`], for a running member that has set a corrupt store aside.
fn salvage_step(prefix: &Prefix, target: &Target) -> Result<String, &'static str> {
    if was_alone(prefix, target) || target.group.is_some() {
        Ok(clean(&prefix.to_string()))
    } else {
        Err(
            "its store was corrupt or discarded, and other voters may have its data; name it with --group to continue from the intact part",
        )
    }
}

fn was_alone(prefix: &Prefix, target: &Target) -> bool {
    prefix.group.voters.iter().all(|voter| Some(*voter) == target.peer())
}

async fn recover_offline(console: &dyn Console, target: &Target) -> Fallible<()> {
    let me = target.peer();
    target.stopped()?;
    let (mut groups, prefixes) = {
        let _waiting = console.waiting("the disk");
        finish_interrupted(&target.dir)?;
        let prefixes = backup::prefixes(&target.dir)?;
        (recoverable(target, &prefixes)?, prefixes)
    };
    let prefix = |group: &GroupState| prefixes.iter().find(|prefix| prefix.group.id == group.id);
    groups.retain(|group| group.condition != Condition::Eventual || prefix(group).is_some());
    if groups.is_empty() {
        return Err("eventual collections need no quorum; nothing was changed".into());
    }
    let step = |group: &GroupState| {
        let others = group.voters().map(|voter| voter.id).filter(|id| Some(*id) != me);
        let step = match prefix(group) {
            None => forced(group, &join(others)),
            Some(prefix) if prefix.group.eventual => clean(&prefix.to_string()),
            Some(prefix) => {
                format!("{}; drop voters: {}", clean(&prefix.to_string()), join(others))
            }
        };
        format!("{}: {step}", title(group))
    };
    let steps: Vec<_> = groups.iter().map(step).collect();
    let mut text = format!("{WARNING}\nThe node is stopped, so the other voters were not checked.");
    if groups.iter().filter_map(prefix).any(|prefix| !was_alone(prefix, target)) {
        text = format!("{text}\n{COMPARE}");
    }
    ask(console, &text, &steps).await?;
    let only = target.group.as_ref().map(|_| groups[0].id);
    let advice = "Start the node and run `mosaik recover` while it runs, which copies no files";
    let recovered = backup::force_new_cluster(&target.dir, only, console.progress())
        .map_err(|error| Failure::advising_if_full(&error, advice))?;
    match recovered.kept {
        Some(kept) => console.out(&format!("The old files are in {kept:?}.")),
        None => console.out("The volume has no room for the old files. Their writes are all kept."),
    }
    console.out("Recovered. Start this node, then add members with empty data directories.");
    Ok(())
}

/// Returns the selected groups of a stopped node, with corrupt ones as they are at the end of their prefix.
fn recoverable(target: &Target, prefixes: &[Prefix]) -> Fallible<Vec<GroupState>> {
    let mut groups = Vec::new();
    let mut unreadable = None;
    for entry in fs::read_dir(&target.dir)?.flatten() {
        let Some(id) = store_id(&entry.file_name()) else { continue };
        let described = match prefixes.iter().find(|prefix| prefix.group.id == id) {
            Some(prefix) => Ok(Some(prefix.group.clone())),
            None => describe_intact(id, &entry.path()),
        };
        match described {
            Ok(group) => groups.extend(group.as_ref().map(target::closed)),
            Err(error) => unreadable = Some(error),
        }
    }
    match (target.select(groups), unreadable) {
        (Ok(selected), Some(_)) if target.group.is_some() => Ok(selected),
        (_, Some(error)) => Err(format!(
            "{error}. No write of that group is left: restore a backup, or name another group with --group"
        )
        .into()),
        (selected, None) => selected,
    }
}

fn forced(group: &GroupState, dropped: &str) -> String {
    format!("continue from index {}; drop voters: {dropped}", group.last)
}

/// Resolves a split brain by discarding the writes of this member's cluster, or only of this
/// member if it has diverged.
///
/// `to` is the lineage of the cluster to join, or a prefix of it, and needs a target that names a
/// group. Without it, only read-only and diverged groups yield.
/// The discarded state is saved in `file`, or else in the data directory.
pub async fn yield_to(
    console: &dyn Console,
    target: &Target,
    to: Option<&str>,
    file: Option<&Path>,
) -> Result<(), Failure> {
    if to.is_some() && target.group.is_none() {
        return Err("name the group that is to join that cluster; nothing was changed".into());
    }
    let session = Session { console, target };
    let node = session.running()?;
    let mut plan = Plan::new();
    let mut steps = Vec::new();
    let mut problems = Problems::default();
    for group in session.open(&node).await? {
        let Some(to) = lineage(&group, to)? else { continue };
        let name = title(&group);
        if let Some(leader) = group.leader.filter(|leader| Some(*leader) != target.peer()) {
            problems.report(console, format!("{name}: skipped: run this on the leader ({leader})"));
            continue;
        }
        steps.push(format!("{name}: {}", yield_step(&group, to)));
        plan.push((group, Operation::Yield(to)));
    }
    if plan.is_empty() {
        return Err(
            "this node leads no read-only group; nothing was changed. Run this on the leader \
             of the cluster to discard, with --group and --to if it is not read-only"
                .into(),
        );
    }
    let text = if plan.iter().all(|(group, _)| group.condition == Condition::Diverged) {
        "This discards writes on this member, which may have been acknowledged and may exist nowhere else."
    } else {
        "This discards acknowledged writes on every member of this cluster."
    };
    ask(console, &with_backup_note(text, target), &steps).await?;
    let duplicates = safety_copy::before_yield(&session, &plan, file).await?;
    recheck(&session, &node, &plan).await?;
    let failures = session.execute(&node, &plan, "yielded").await?;
    duplicates.remove(&session).await;
    problems.and(failures).into_result()
}

fn yield_step(group: &GroupState, to: Lineage) -> String {
    let own = join(group.lineage);
    let writes = format!("with its writes up to index {}", group.last);
    if group.condition != Condition::Diverged {
        format!("discard cluster {own} {writes}; join cluster {to}")
    } else if group.lineage == Some(to) {
        format!(
            "discard this replica {writes}; follow the leader, which has an older copy of cluster {to}"
        )
    } else {
        format!("discard this replica of cluster {own} {writes}; join cluster {to}")
    }
}

/// Returns the cluster that a group is to join, if any.
fn lineage(group: &GroupState, to: Option<&str>) -> Fallible<Option<Lineage>> {
    let Some(text) = to else {
        let must_yield = matches!(group.condition, Condition::ReadOnly | Condition::Diverged);
        return Ok(group.other_cluster.filter(|_| must_yield));
    };
    // The cluster that continues does not list the other one, so a complete id is taken as it is.
    let complete = text.len() == 2 * size_of::<Lineage>() && !text.starts_with('+');
    match u128::from_str_radix(text, 16) {
        Ok(id) if complete => Ok(Some(Lineage(id.to_be_bytes()))),
        _ => select::id("lineage", group.other_cluster, text).map(Some),
    }
}

fn with_backup_note(text: &str, target: &Target) -> String {
    if is_channel(&target.dir) {
        return format!("{text}\nThe node has no data directory, so its old state is not saved.");
    }
    text.to_owned()
}

/// Checks that a plan still applies: the same request has another effect on a group whose condition
/// changed while the user was deciding, or while it was being saved.
async fn recheck(session: &Session<'_>, node: &Connection<'_>, plan: &Plan) -> Fallible<()> {
    let now = session.open(node).await?;
    for (group, _) in plan {
        if !now.iter().any(|other| has_same_effect(group, other)) {
            let name = title(group);
            return Err(format!("{name} is in a different state now; nothing was changed").into());
        }
    }
    Ok(())
}

/// Returns true if a request means the same in both states. For example, a diverged member that has
/// become the leader would discard its whole cluster.
fn has_same_effect(planned: &GroupState, now: &GroupState) -> bool {
    let key = |group: &GroupState| {
        let diverged_from = group.other_cluster.filter(|_| group.condition == Condition::Diverged);
        (group.id, group.lineage, group.condition == Condition::ReadOnly, diverged_from)
    };
    key(planned) == key(now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adm_13_a_diverged_member_yields_alone_and_only_while_it_is_diverged() {
        let own = Lineage([1; 16]);
        for (to, text) in [(own, "older copy"), (Lineage([2; 16]), "this replica of cluster")] {
            let group = GroupState {
                condition: Condition::Diverged,
                lineage: Some(own),
                other_cluster: Some(to),
                ..target::named("orders".into(), None, false)
            };
            assert_eq!(lineage(&group, None).unwrap(), Some(to));
            assert!(yield_step(&group, to).contains(text));
            assert!(step(&group, true).unwrap_err().contains("mosaik yield"));
            let elected = GroupState { condition: Condition::Online, ..group.clone() };
            assert!(has_same_effect(&group, &group) && !has_same_effect(&group, &elected));
        }
    }
}
