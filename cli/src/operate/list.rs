//! `mosaik groups` and `mosaik members`.

use std::process::ExitCode;

use clap::{Args, ValueEnum};
use mosaik::{
    PeerId,
    driver::operator::{
        self, Failure,
        format::{join, state, title},
    },
    groups::control::{Condition, GroupState, MemberState},
};
use serde_json::{Value, json};

use super::{
    console::{Terminal, block_on},
    outcome::exit_code,
    target::Target,
};
use crate::{
    format,
    process::Outcome,
    table::{self, Column},
};

/// An index that no log reaches by counting, but that the time in microseconds has passed.
const SKIPPED_INDEX: u64 = 1_000_000_000_000_000;

#[derive(Args)]
pub(crate) struct Groups {
    #[command(flatten)]
    target: Target,
    /// Wait until the node runs and its open groups reach this state; fail after --timeout
    #[arg(long, value_name = "STATE", ignore_case = true)]
    wait: Option<Goal>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub(crate) struct Members {
    #[command(flatten)]
    target: Target,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Goal {
    /// Up to date and accepting writes
    Online,
    /// Online, and able to lose any one voter: each that counts has just stored a write. Closed groups are checked too
    Redundant,
}

impl Groups {
    pub(super) fn run(&self) -> Outcome {
        let target = self.target.resolve();
        let goal = self.wait.map(|goal| match goal {
            Goal::Online => operator::Goal::Online,
            Goal::Redundant => operator::Goal::Redundant,
        });
        let result = block_on(operator::groups(&Terminal::new(), &target, goal));
        if let Ok(groups) | Err(Failure::TimedOut { groups, .. }) = &result {
            if self.json {
                print_json(target.peer(), groups);
            } else {
                let head = ["GROUP", "LEADER", "VOTERS", "COMMITTED", "LAST", "LINEAGE", "STATE"];
                print_table(head, groups.iter().map(row));
                groups.iter().for_each(print_problems);
            }
        }
        exit_code(result)
    }
}

impl Members {
    pub(super) fn run(&self) -> Outcome {
        let target = self.target.resolve();
        let groups = block_on(operator::groups(&Terminal::new(), &target, None))?;
        let me = target.peer();
        let row = |group: &GroupState, member: &MemberState| {
            let role = match member.voter {
                true if group.leader == Some(member.id) => "leader",
                true => "voter",
                false => "non-voter",
            };
            let state = match member.reachable {
                Some(false) => "unreachable",
                _ if Some(member.id) == me => "self",
                Some(true) => "reachable",
                None => "unknown",
            };
            [title(group), member.id.to_string(), role.into(), state.into()]
        };
        if self.json {
            print_json(me, &groups);
        } else {
            let rows =
                groups.iter().flat_map(|group| group.members.iter().map(|it| row(group, it)));
            print_table(["GROUP", "PEER", "ROLE", "STATE"], rows);
            groups.iter().for_each(print_first_write_note);
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn row(group: &GroupState) -> [String; 7] {
    let voters = group.voters().count();
    [
        title(group),
        group.leader.map_or_else(|| "-".into(), format::short),
        match group.condition {
            Condition::Eventual => "-".into(),
            Condition::Closed => voters.to_string(),
            _ => format!("{}/{voters}", voters - group.missing().len()),
        },
        group.committed.to_string(),
        group.last.to_string(),
        group.lineage.map_or_else(|| "-".into(), |lineage| format::short(lineage.0)),
        state(group).into(),
    ]
}

fn print_problems(group: &GroupState) {
    if !group.missing().is_empty() {
        errln!("{}: unreachable voters: {}", title(group), join(group.missing()));
    }
    if let Some(why) = group.blocked.as_ref().or(group.warning.as_ref()) {
        errln!("{}: {}", title(group), format::clean(why));
    }
    print_first_write_note(group);
    if group.committed >= SKIPPED_INDEX && group.condition != Condition::Eventual {
        errln!(
            "{}: note: a restore, recovery or yield has advanced the index to the time in microseconds",
            title(group)
        );
    }
}

/// Explains why a new group has a single voter although it has more members.
fn print_first_write_note(group: &GroupState) {
    if group.last == 0 && group.is_online() && group.members.len() > group.voters().count() {
        errln!(
            "{}: note: {} members and no write yet; the first write adds the voters",
            title(group),
            group.members.len()
        );
    }
}

fn print_table<const N: usize>(head: [&'static str; N], rows: impl Iterator<Item = [String; N]>) {
    let rows: Vec<_> = [head.map(String::from)].into_iter().chain(rows).map(Vec::from).collect();
    let columns = head.map(|title| Column::text(title, 0));
    outln!("{}", table::lines(&columns, &rows, usize::MAX).join("\n"));
}

fn print_json(me: Option<PeerId>, groups: &[GroupState]) {
    let groups = groups.iter().map(|group| {
        json!({
            "id": group.id,
            "name": group.name,
            "state": state(group),
            "blocked": group.blocked,
            "warning": group.warning,
            "leader": group.leader,
            "lineage": group.lineage.map(|lineage| lineage.to_string()),
            "committed": group.committed,
            "last": group.last,
            "members": group.members,
        })
    });
    outln!("{}", json!({ "peer": me, "groups": Value::from_iter(groups) }));
}
