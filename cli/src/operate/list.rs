//! `mosaik groups` and `mosaik members`.

use std::{
    io::{self, IsTerminal as _},
    process::ExitCode,
};

use clap::{Args, ValueEnum};
use mosaik::{
    PeerId,
    groups::control::{Condition, GroupState, MemberState},
};
use mosaik_operator::internal::{
    self as operator, Failure, Listing,
    format::{join, state, title},
};
use serde_json::{Value, json};

use super::{
    console::{Terminal, block_on},
    outcome::exit_code,
    remote::{Answer, Source},
};
use crate::{
    format,
    process::{Fallible, Outcome},
    table::{self, Column},
};

#[derive(Args)]
pub(crate) struct Groups {
    /// Wait until the node runs and its open groups reach this state; fail after --timeout
    #[arg(long, value_name = "STATE", ignore_case = true)]
    wait: Option<Goal>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    source: Source,
}

#[derive(Args)]
pub(crate) struct Members {
    /// Add a column with the last known addresses [default: on a terminal]
    #[arg(long)]
    addresses: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    source: Source,
}

#[derive(Clone, Copy, ValueEnum)]
enum Goal {
    /// Up to date and accepting writes
    Online,
    /// Online, and able to lose any one voter: each that counts has just stored a write. Closed groups are checked too. Before its first write, a group passes with one voter and three members
    Redundant,
}

impl Groups {
    pub(super) fn run(&self) -> Outcome {
        let goal = self.wait.map(|goal| match goal {
            Goal::Online => operator::Goal::Online,
            Goal::Redundant => operator::Goal::Redundant,
        });
        let terminal = Terminal::new();
        let Source { group, access, .. } = &self.source;
        let Answer { node, result } = match self.source.local("groups")? {
            Some(target) => {
                let result = match goal {
                    Some(operator::Goal::Online) => {
                        block_on(operator::online_and_corrupt_groups(&terminal, &target))
                    }
                    _ => block_on(operator::groups(&terminal, &target, goal)),
                };
                Answer { node: target.peer(), result }
            }
            None => access.run(&terminal, group.clone(), async |remote| match goal {
                Some(operator::Goal::Online) => remote.online_and_corrupt_groups().await,
                _ => remote.groups(goal).await,
            })?,
        };
        if let Ok(groups) | Err(Failure::TimedOut { groups, .. }) = &result {
            if self.json {
                print_json(node, groups, None);
            } else {
                let head = ["GROUP", "LEADER", "VOTERS", "COMMITTED", "LAST", "LINEAGE", "STATE"];
                print_table(&head, groups.iter().map(row).map(Vec::from));
                groups.iter().for_each(print_problems);
            }
        }
        if let Ok(groups) = &result {
            require_readable(groups)?;
        }
        exit_code(result)
    }
}

impl Members {
    pub(super) fn run(&self) -> Outcome {
        let terminal = Terminal::new();
        let Source { group, access, .. } = &self.source;
        let Answer { node, result } = match self.source.local("members")? {
            Some(target) => Answer {
                result: block_on(operator::members(&terminal, &target)),
                node: target.peer(),
            },
            None => access.run(&terminal, group.clone(), async |remote| remote.members().await)?,
        };
        let listing = result?;
        if self.json {
            print_json(node, &listing.groups, Some(&listing));
        } else {
            self.print(node, &listing);
        }
        require_readable(&listing.groups)?;
        Ok(ExitCode::SUCCESS)
    }

    fn print(&self, node: Option<PeerId>, Listing { groups, addresses, names }: &Listing) {
        let has_addresses = self.addresses || io::stdout().is_terminal();
        let has_names =
            groups.iter().flat_map(|it| &it.members).any(|it| names.contains_key(&it.id));
        let mut head = vec!["GROUP", "PEER", "ROLE", "STATE"];
        head.extend(has_names.then_some("NAME"));
        head.extend(has_addresses.then_some("ADDRESSES"));
        let mut rows = Vec::new();
        for group in groups {
            for member in &group.members {
                let mut row = member_row(group, member, node);
                if has_names {
                    let name = names.get(&member.id).map_or("-", String::as_str);
                    row.push(format::clean(name).replace(' ', "_"));
                }
                if has_addresses {
                    let known = addresses.get(&member.id).map(|known| known.join(","));
                    row.push(format::clean(known.as_deref().unwrap_or("-")));
                }
                rows.push(row);
            }
        }
        print_table(&head, rows.into_iter());
        groups.iter().for_each(print_first_write_note);
        groups.iter().filter(|group| is_unreadable(group)).for_each(print_problems);
    }
}

/// ADM-16: fails after a listing that has a corrupt store.
fn require_readable(groups: &[GroupState]) -> Fallible<()> {
    let titles: Vec<_> = groups.iter().filter(|group| is_unreadable(group)).map(title).collect();
    if titles.is_empty() {
        return Ok(());
    }
    let text = format!(
        "the storage of {} is corrupt or cannot be read; nothing was changed. See \"Corrupt files\" \
         in the runbook",
        format::list(titles)
    );
    Err(text.into())
}

/// The state of these groups comes from their files, so nothing else can block them.
const fn is_unreadable(group: &GroupState) -> bool {
    matches!(group.condition, Condition::Closed | Condition::Eventual) && group.blocked.is_some()
}

fn member_row(group: &GroupState, member: &MemberState, me: Option<PeerId>) -> Vec<String> {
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
    vec![title(group), member.id.to_string(), role.into(), state.into()]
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
    if !group.full_members.is_empty() {
        errln!(
            "{}: members without memory for more data: {}",
            title(group),
            join(&group.full_members)
        );
    }
    if !group.behind_for_memory.is_empty() {
        errln!(
            "{}: members that are behind for lack of memory: {}",
            title(group),
            join(&group.behind_for_memory)
        );
    }
    if let Some(why) = group.blocked.as_ref().or(group.warning.as_ref()) {
        errln!("{}: {}", title(group), format::clean(why));
    }
    print_first_write_note(group);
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

fn print_table(head: &[&'static str], rows: impl Iterator<Item = Vec<String>>) {
    let titles = head.iter().map(|title| (*title).to_owned()).collect();
    let rows: Vec<_> = [titles].into_iter().chain(rows).collect();
    let columns: Vec<_> = head.iter().map(|title| Column::text(title, 0)).collect();
    outln!("{}", table::lines(&columns, &rows, usize::MAX).join("\n"));
}

fn print_json(me: Option<PeerId>, groups: &[GroupState], listing: Option<&Listing>) {
    let member = |member: &MemberState| {
        let mut object = json!(member);
        if let Some(Listing { addresses, names, .. }) = listing {
            object["name"] = json!(names.get(&member.id));
            object["addresses"] = json!(addresses.get(&member.id).map_or(&[][..], Vec::as_slice));
        }
        object
    };
    let groups = groups.iter().map(|group| {
        json!({
            "id": group.id,
            "name": group.name,
            "state": state(group),
            "blocked": group.blocked,
            "warning": group.warning,
            "full_members": group.full_members,
            "behind_for_memory": group.behind_for_memory,
            "leader": group.leader,
            "lineage": group.lineage.map(|lineage| lineage.to_string()),
            "committed": group.committed,
            "last": group.last,
            "members": group.members.iter().map(member).collect::<Value>(),
        })
    });
    outln!("{}", json!({ "peer": me, "groups": Value::from_iter(groups) }));
}
