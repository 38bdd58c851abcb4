//! `mosaik remove-member`, `mosaik retire` and `mosaik transfer`.

use mosaik_proto::PeerId;

use super::{
    console::{Console, ask},
    failure::{Failure, Problems},
    format::{self, join, title},
    select,
    session::{Session, plan},
    target::Target,
};
use crate::groups::control::{Condition, GroupState, Operation};

/// Removes a voter that is permanently lost. `peer` is its id, or a unique prefix.
pub async fn remove_member(
    console: &dyn Console,
    target: &Target,
    peer: &str,
) -> Result<(), Failure> {
    let session = Session { console, target };
    let node = session.running()?;
    let peer = select::voter(&session.open(&node).await?, peer)?;
    if Some(peer) == target.peer() {
        return Err(format!("{peer} is this node; use `mosaik retire`").into());
    }
    // It takes a few seconds to notice a crash, and to elect a new leader.
    let lost = |group: &GroupState| group.missing().contains(&peer);
    let settled = |group: &GroupState| {
        !votes(group, peer)
            || lost(group) && (group.is_online() || group.condition == Condition::NoQuorum)
    };
    let mut groups = session.wait("the voter to be seen as unreachable", settled).await?;
    groups.retain(|group| votes(group, peer));
    if groups.is_empty() {
        console.out(&format!("{peer} is no longer a voter."));
        return Ok(());
    }
    for group in &groups {
        let (why, advice) = match group.condition {
            _ if !lost(group) => ("can reach that voter", "Run `mosaik retire` on it instead"),
            Condition::NoQuorum => ("has no quorum", "See `mosaik recover`"),
            _ => continue,
        };
        return Err(format!("{} {why}; nothing was changed. {advice}", title(group)).into());
    }
    let steps: Vec<_> = groups.iter().map(|group| remaining(group, Some(peer))).collect();
    ask(console, &format!("This removes the voter {peer} from:"), &steps).await?;
    let plan = plan(groups, &Operation::RemoveMember(peer));
    session.execute(&node, &plan, "removed").await?.into_result()
}

/// Takes a running node out of its groups.
pub async fn retire(console: &dyn Console, target: &Target) -> Result<(), Failure> {
    let session = Session { console, target };
    let node = session.running()?;
    let me = target.peer();
    let (closed, open): (Vec<_>, _) =
        session.all().await?.into_iter().partition(|group| group.condition == Condition::Closed);
    let mut problems = if open.is_empty() {
        console.out("No open group to retire from.");
        Problems::default()
    } else {
        let (node, functions) = match target.group {
            None => (node.retiring_node(), ", stops serving functions,"),
            Some(_) => (node, ""),
        };
        let text = format!(
            "This node gives up its vote{functions} and closes these groups. Its files stay on disk."
        );
        let steps: Vec<_> = open.iter().map(|group| remaining(group, me)).collect();
        ask(console, &text, &steps).await?;
        session.execute(&node, &plan(open, &Operation::Retire), "retired").await?
    };
    for group in closed.iter().filter(|group| me.is_some_and(|me| is_needed(group, me))) {
        let line = format!(
            "{}: failed: the group is not open, and its storage lists this node as a voter; run \
             `mosaik remove-member` on another member",
            title(group)
        );
        problems.report(console, line);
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

fn votes(group: &GroupState, peer: PeerId) -> bool {
    group.voters().any(|voter| voter.id == peer)
}

/// Returns true if the group depends on this voter. The only voter of a group without writes
/// retires without a membership change, so its storage still lists it.
fn is_needed(group: &GroupState, peer: PeerId) -> bool {
    votes(group, peer) && (group.last > 0 || group.voters().count() > 1)
}

fn remaining(group: &GroupState, leaving: Option<PeerId>) -> String {
    let others = group.voters().filter(|voter| Some(voter.id) != leaving);
    format!(
        "{}: remaining voters: {}",
        title(group),
        join(others.map(|voter| format::short(voter.id)))
    )
}
