//! Finds the node for a command that names no data directory (ADM-12).

use std::{path::PathBuf, time::Duration};

use mosaik_driver::{
    groups::control::GroupState,
    internal::book::HostBook,
    internal::{
        channel_dir,
        control::{OPEN_DELAY, quote},
    },
};

use super::{
    console::Console,
    failure::{Failure, Fallible},
    format::{self, join, state, title},
    session::Session,
    target::Target,
};

const NONE: &str = "pass the node's DATA_DIR. A node without one is found only while one of its groups \
                    is blocked, and only with its user and its MOSAIK_RUNTIME_DIR; there is none now";

/// Returns the only blocked node of this user and host that has no data directory. If there are several,
/// lists each with its command line, of which `command` has the words before the directory.
pub async fn blocked_node(
    console: &dyn Console,
    command: &[&str],
    group: Option<&str>,
    timeout: Duration,
) -> Result<Target, Failure> {
    let mut nodes = Vec::new();
    for dir in channels(console).await {
        let target = Target { dir, group: group.map(str::to_owned), timeout };
        // A node that does not respond stays a candidate, because it may be the one that is meant.
        let groups = open_groups(console, &target).await;
        nodes.push(Candidate {
            groups: groups.map(|all| target.select(all).unwrap_or_default()),
            target,
        });
    }
    prefer(&mut nodes, |_| true);
    // A channel stays open for a while after its groups have resumed.
    prefer(&mut nodes, |group| !group.is_online() || group.blocked.is_some());
    match &nodes[..] {
        [] => Err(match HostBook::standard().problem() {
            Some(problem) => format!("{NONE}. {problem}").into(),
            None => NONE.into(),
        }),
        [Candidate { target, .. }] => {
            console.err(&format!(
                "Using the node {}, which has no data directory.",
                join(target.peer())
            ));
            Ok(target.clone())
        }
        _ => {
            for node in &nodes {
                node.print(console, command);
            }
            Err("several nodes without a data directory were found; nothing was changed. Run one of \
                 the commands above, or pass a DATA_DIR".into())
        }
    }
}

async fn channels(console: &dyn Console) -> Vec<PathBuf> {
    // A node that was blocked just now has no channel yet, and must not be overlooked for another.
    console.sleep(OPEN_DELAY * 3 / 2).await;
    channel_dir::sweep(&HostBook::standard())
}

async fn open_groups(console: &dyn Console, target: &Target) -> Fallible<Vec<GroupState>> {
    let _waiting = console.waiting("the node");
    Session { console, target }.running()?.groups().await
}

/// Keeps the nodes that may have such a group, unless there are none.
fn prefer(nodes: &mut Vec<Candidate>, fits: fn(&GroupState) -> bool) {
    let may_fit = |node: &Candidate| node.groups.as_ref().map_or(true, |all| all.iter().any(fits));
    if nodes.iter().any(may_fit) {
        nodes.retain(may_fit);
    }
}

struct Candidate {
    target: Target,
    /// The selected groups.
    groups: Fallible<Vec<GroupState>>,
}

impl Candidate {
    fn print(&self, console: &dyn Console, command: &[&str]) {
        let describe = |group: &GroupState| {
            format!("{} ({}, last index {})", title(group), state(group), group.last)
        };
        let groups = match &self.groups {
            Ok(groups) => {
                let (online, blocked): (Vec<_>, Vec<_>) =
                    groups.iter().partition(|it| it.is_online());
                format::list(blocked.into_iter().chain(online).map(describe))
            }
            Err(why) => format::clean(&why.to_string()),
        };
        console.err(&format!("Node {}: {groups}", join(self.target.peer())));
        let mut words: Vec<_> = command.iter().copied().map(quote).collect();
        words.push(quote(&self.target.dir.to_string_lossy()));
        words.extend(self.target.group.iter().map(|group| format!("--group {}", quote(group))));
        console.err(&format::printable(&format!("  mosaik {}", words.join(" "))));
    }
}
