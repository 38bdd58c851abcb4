//! `mosaik remove-member`, `mosaik retire` and `mosaik transfer`.

use mosaik_driver::{
    groups::{
        DataAtRisk,
        control::{Condition, GroupState, Operation, Response},
    },
    internal::{
        audit::{closed_reason, unreadable, voter_at_risk},
        control::Scope,
    },
};
use mosaik_proto::PeerId;

use super::{
    connection::Connection,
    console::{Console, ask},
    failure::{Failure, Fallible, Problems},
    format::{self, join, title},
    select,
    session::{Session, plan},
    target::{self, Target, is_stored},
};

/// Removes a voter that is permanently lost. `peer` is its id, or a unique prefix.
pub async fn remove_member(
    console: &dyn Console,
    target: &Target,
    peer: &str,
) -> Result<(), Failure> {
    let session = Session { console, target };
    let node = session.running()?;
    let groups = selected(&session, &node).await?;
    let peer = select::voter(&groups, peer)?;
    if Some(peer) == session.peer() {
        return Err(format!("{peer} is this node; use `mosaik retire`").into());
    }
    let (stored, open): (Vec<_>, Vec<_>) = groups.into_iter().partition(is_stored);
    let open = if open.is_empty() { open } else { without_voter(&session, peer).await? };
    let is_removed = open.is_empty();
    let mut problems = Problems::default();
    if !is_removed {
        let steps: Vec<_> = open.iter().map(|group| remaining(group, Some(peer))).collect();
        ask(console, &format!("This removes the voter {peer} from:"), &steps).await?;
        let plan = plan(open, &Operation::RemoveMember(peer));
        problems = session.execute(&node, &plan, "removed").await?;
    }
    for group in &stored {
        let why = match &group.blocked {
            Some(error) => unreadable(error),
            None if votes(group, peer) && needs_this_node(group, &session) => {
                "its storage lists that voter".into()
            }
            None => continue,
        };
        let why = format::clean(&closed_reason(&group.id, &why));
        problems.report(console, format!("{}: failed: {why}", title(group)));
    }
    problems.into_result()?;
    if is_removed {
        console.out(&format!("{peer} is no longer a voter."));
    }
    Ok(())
}

/// Returns the open groups that have lost this voter. Fails if one of them cannot remove it.
async fn without_voter(session: &Session<'_>, peer: PeerId) -> Fallible<Vec<GroupState>> {
    let lost = |group: &GroupState| group.missing().contains(&peer);
    // A group without writes starts again without its only voter.
    let is_concerned =
        |group: &GroupState| is_needed(group, peer) || votes(group, peer) && !lost(group);
    let is_stuck = |group: &GroupState| lost(group) && group.condition == Condition::NoQuorum;
    let list = |node| async move {
        let mut groups = session.open(&node).await?;
        groups.retain(is_concerned);
        Ok(groups)
    };
    // It takes a few seconds to notice a crash, and to elect a new leader.
    let is_settled = |groups: &Vec<GroupState>| {
        groups.iter().any(is_stuck) || groups.iter().all(|group| lost(group) && group.is_online())
    };
    let groups = session.poll("the voter to be seen as unreachable", list, is_settled).await?;
    if let Some(name) = groups.iter().find(|group| is_stuck(group)).map(title) {
        return Err(
            format!("{name} has no quorum; nothing was changed. See `mosaik recover`").into()
        );
    }
    if let Some(name) = groups.iter().find(|group| !lost(group)).map(title) {
        let advice = "Run `mosaik retire` on it instead";
        return Err(format!("{name} can reach that voter; nothing was changed. {advice}").into());
    }
    Ok(groups)
}

/// Takes a running node out of its groups.
pub async fn retire(console: &dyn Console, target: &Target) -> Result<(), Failure> {
    let session = Session { console, target };
    let node = session.running()?;
    let (stored, open): (Vec<_>, Vec<_>) =
        selected(&session, &node).await?.into_iter().partition(is_stored);
    let mut node = node.auditing(Scope::Retirement);
    if open.is_empty() {
        console.out("No open group to retire from.");
    } else {
        let mut functions = "";
        if target.group.is_none() {
            node = node.retiring_node();
            functions = ", stops serving functions,";
        }
        let text = format!(
            "This node gives up its vote{functions} and closes these groups. Its files stay on disk."
        );
        let steps: Vec<_> = open.iter().map(|group| remaining(group, target.peer())).collect();
        ask(console, &text, &steps).await?;
    }
    let plan = plan(open, &Operation::Retire);
    let Response { results, findings, .. } = session.request(&node, &plan).await?;
    let mut problems = session.print(&plan, results, "retired");
    let risks = match findings {
        Some(findings) => findings.risks,
        None => {
            let needed = stored.iter().filter(|group| needs_this_node(group, &session));
            needed.map(|group| voter_at_risk(group.id, group.name.clone())).collect()
        }
    };
    for DataAtRisk { id, name, reason, .. } in risks {
        if target.group.is_none() || stored.iter().any(|group| group.id == id) {
            let name = title(&target::named(id, name, false));
            problems.report(console, format!("{name}: failed: {}", format::clean(&reason)));
        }
    }
    problems.into_result()
}

/// Transfers leadership from a running node to the voter whose id starts with `to`, or else to the
/// most up-to-date voter.
pub async fn transfer(
    console: &dyn Console,
    target: &Target,
    to: Option<&str>,
) -> Result<(), Failure> {
    let session = Session { console, target };
    let node = session.running()?;
    let me = target.peer();
    let groups = session.open(&node).await?;
    let to = to.map(|text| select::voter(&groups, text)).transpose()?;
    let mut led = Vec::new();
    let mut problems = Problems::default();
    for group in groups {
        let leader = join(group.leader);
        // Before the first write the leader is the only voter.
        if to.map_or(group.leader != me || group.last == 0, |to| group.leader == Some(to)) {
            console.out(&format!("{}: nothing to do (leader: {leader})", title(&group)));
        } else if group.leader == me {
            led.push(group);
        } else {
            let line = format!("{}: failed: run this on the leader ({leader})", title(&group));
            problems.report(console, line);
        }
    }
    let plan = plan(led, &Operation::Transfer(to));
    problems.and(session.execute(&node, &plan, "transferred").await?).into_result()
}

/// Returns the selected groups. A corrupt closed store does not keep the others from changing.
async fn selected(session: &Session<'_>, node: &Connection<'_>) -> Fallible<Vec<GroupState>> {
    let open = node.groups().await?;
    let stored = session.readable_except(&open).await?;
    session.target.select_among(open, stored)
}

fn votes(group: &GroupState, peer: PeerId) -> bool {
    group.voters().any(|voter| voter.id == peer)
}

/// Returns true if the group depends on this voter. The only voter of a group without writes
/// retires without a membership change, so its storage still lists it.
fn is_needed(group: &GroupState, peer: PeerId) -> bool {
    votes(group, peer) && (group.last > 0 || group.voters().count() > 1)
}

fn needs_this_node(group: &GroupState, session: &Session<'_>) -> bool {
    session.peer().is_some_and(|me| is_needed(group, me))
}

fn remaining(group: &GroupState, leaving: Option<PeerId>) -> String {
    let others = group.voters().filter(|voter| Some(voter.id) != leaving);
    format!(
        "{}: remaining voters: {}",
        title(group),
        join(others.map(|voter| format::short(voter.id)))
    )
}
