//! `mosaik remove-member`, `mosaik retire` and `mosaik transfer`.

use std::process::ExitCode;

use clap::Args;
use mosaik::{
    PeerId,
    groups::control::{Condition, GroupState, Operation},
};

use super::{
    console::Consent,
    select::{self, join, title},
    target::{Plan, Target},
};
use crate::{format, input, process::Outcome};

#[derive(Args)]
pub(crate) struct Remove {
    #[command(flatten)]
    target: Target,
    /// The id of the lost voter, or a unique prefix; `mosaik members` lists them
    #[arg(value_parser = input::name)]
    peer: String,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Args)]
pub(crate) struct Retire {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Args)]
pub(crate) struct Transfer {
    #[command(flatten)]
    target: Target,
    /// The id of the new leader, or a unique prefix [default: the most up-to-date voter]
    #[arg(value_parser = input::name)]
    peer: Option<String>,
}

impl Remove {
    pub(super) fn run(&self) -> Outcome {
        let (target, client) = (&self.target, self.target.running()?);
        let peer = select::voter(&target.open(&client)?, &self.peer)?;
        if Some(peer) == target.peer() {
            return Err(format!("{peer} is this node; use `mosaik retire`").into());
        }
        // It takes a few seconds to notice a crash, and to elect a new leader.
        let lost = |group: &GroupState| group.missing().contains(&peer);
        let mut groups = target.wait("the voter to be seen as unreachable", |group| {
            !votes(group, peer)
                || lost(group) && (group.is_online() || group.condition == Condition::NoQuorum)
        })?;
        groups.retain(|group| votes(group, peer));
        if groups.is_empty() {
            outln!("{peer} is no longer a voter.");
            return Ok(ExitCode::SUCCESS);
        }
        for group in &groups {
            let (why, advice) = match group.condition {
                _ if !lost(group) => ("can reach that voter", "Run `mosaik retire` on it instead"),
                Condition::NoQuorum => ("has no quorum", "See `mosaik recover`"),
                _ => continue,
            };
            return Err(format!("{} {why}; nothing was changed. {advice}", title(group)).into());
        }
        let steps = groups.iter().map(|group| remaining(group, Some(peer)));
        self.consent.ask(&format!("This removes the voter {peer} from:"), steps)?;
        target.execute(&client, &plan(groups, &Operation::RemoveMember(peer)), "removed")
    }
}

impl Retire {
    pub(super) fn run(&self) -> Outcome {
        let (target, client, me) = (&self.target, self.target.running()?, self.target.peer());
        let (closed, open): (Vec<_>, _) =
            target.all()?.into_iter().partition(|group| group.condition == Condition::Closed);
        let mut code = ExitCode::SUCCESS;
        if open.is_empty() {
            outln!("No open group to retire from.");
        } else {
            let (client, functions) = match target.group {
                None => (client.retiring_node(), ", stops serving functions,"),
                Some(_) => (client, ""),
            };
            let text = format!(
                "This node gives up its vote{functions} and closes these groups. Its files stay on disk."
            );
            self.consent.ask(&text, open.iter().map(|group| remaining(group, me)))?;
            code = target.execute(&client, &plan(open, &Operation::Retire), "retired")?;
        }
        for group in closed.iter().filter(|group| me.is_some_and(|me| is_needed(group, me))) {
            errln!(
                "{}: failed: the group is not open, and its storage lists this node as a voter; run \
                 `mosaik remove-member` on another member",
                title(group)
            );
            code = ExitCode::FAILURE;
        }
        Ok(code)
    }
}

impl Transfer {
    pub(super) fn run(&self) -> Outcome {
        let (target, client, me) = (&self.target, self.target.running()?, self.target.peer());
        let groups = target.open(&client)?;
        let to = self.peer.as_ref().map(|text| select::voter(&groups, text)).transpose()?;
        let (mut led, mut failed) = (Vec::new(), false);
        for group in groups {
            let leader = join(group.leader);
            // Before the first write the leader is the only voter.
            if to.map_or(group.leader != me || group.last == 0, |to| group.leader == Some(to)) {
                outln!("{}: nothing to do (leader: {leader})", title(&group));
            } else if group.leader == me {
                led.push(group);
            } else {
                errln!("{}: failed: run this on the leader ({leader})", title(&group));
                failed = true;
            }
        }
        let code = target.execute(&client, &plan(led, &Operation::Transfer(to)), "transferred")?;
        Ok(if failed { ExitCode::FAILURE } else { code })
    }
}

fn plan(groups: Vec<GroupState>, operation: &Operation) -> Plan {
    groups.into_iter().map(|group| (group, operation.clone())).collect()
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
    format!("{}: remaining voters: {}", title(group), join(others.map(|it| format::short(it.id))))
}
