//! Warns of the groups that other nodes have, and this node and its backups lack (STORE-94).

use mosaik_driver::groups::control::{Elsewhere, Findings};
use mosaik_proto::Short;

use super::console::Console;

/// The most nodes that are named, and the most groups for each.
const NAMED: usize = 16;

/// Only warns, because the groups may belong to another role.
pub(super) fn warn(console: &dyn Console, findings: &Findings) {
    let nodes = &findings.missing;
    for (peer, elsewhere) in nodes.iter().take(NAMED) {
        console.err(&format!(
            "warning: the node {peer} {} that this node and its backups lack. `mosaik groups` there \
             names them. Open them on all hosts, or back up that one too if it has a data directory",
            describe(elsewhere)
        ));
    }
    if nodes.len() > NAMED {
        console.err(&format!("warning: {} more nodes have such groups", nodes.len() - NAMED));
    }
}

fn describe(elsewhere: &Elsewhere) -> String {
    let Elsewhere { open, has_unlisted, has_closed, .. } = elsewhere;
    let mut ids: Vec<_> = open.iter().take(NAMED).map(|id| format!("#{}", Short(id))).collect();
    if *has_unlisted || open.len() > NAMED {
        ids.push("...".into());
    }
    let open = (!ids.is_empty()).then(|| format!("has open groups ({})", ids.join(", ")));
    let closed = has_closed.then(|| "stores closed groups".to_owned());
    open.into_iter().chain(closed).collect::<Vec<_>>().join(" and ")
}
