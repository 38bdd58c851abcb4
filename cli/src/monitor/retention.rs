//! Decides for how long a node that is gone stays listed (CLI-12).

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use mosaik::{Digest, PeerId, inspect::Membership, proto::time::Instant};

use super::reports::NodeRecord;

/// How long a node that left is still listed.
const LEFT_RETENTION: Duration = Duration::from_secs(5);
/// How long a node that timed out is still listed.
const LOST_RETENTION: Duration = Duration::from_secs(30);
/// The most nodes of a network that are listed for longer, because they are still missed.
const MAX_MISSED: usize = 256;

/// Removes the nodes that are gone, unless nothing shows that the network does without them.
pub(super) fn forget_gone(nodes: &mut BTreeMap<PeerId, NodeRecord>, now: Instant) {
    if nodes.values().all(|node| node.gone.is_none()) {
        return;
    }
    let running = Vec::from_iter(nodes.values().filter(|node| node.gone.is_none()));
    let (mut reported, mut voters) = (BTreeSet::new(), BTreeSet::<PeerId>::new());
    for (group, member) in running.iter().flat_map(|node| groups(node)) {
        reported.insert(group);
        voters.extend(&member.voters);
    }
    let mut room = 0..MAX_MISSED;
    let mut forgotten = Vec::new();
    for (peer, node) in nodes.iter() {
        let Some(gone) = node.gone else { continue };
        let has_last_word = groups(node).any(|(group, member)| {
            let is_lost_majority = !node.has_left && member.voters.len() > 1;
            member.voters.contains(peer)
                && !reported.contains(&group)
                && (member.unsynced.is_some() || is_lost_majority)
        });
        let is_missed =
            voters.contains(peer) || has_last_word || running.is_empty() && !node.has_left;
        let is_recent = if node.has_left {
            now < gone + LEFT_RETENTION
        } else {
            now < gone + LOST_RETENTION && !running.iter().any(|it| replaces(it, node, now))
        };
        if !(is_recent || is_missed && room.next().is_some()) {
            forgotten.push(*peer);
        }
    }
    for peer in &forgotten {
        nodes.remove(peer);
    }
}

fn groups(node: &NodeRecord) -> impl Iterator<Item = (Digest, &Membership)> {
    node.topics.values().filter_map(|(topic, _)| Some((topic.id, topic.membership.as_ref()?)))
}

/// Returns true if `new` is the program of `old`, restarted on its host without a stored key.
fn replaces(new: &NodeRecord, old: &NodeRecord, now: Instant) -> bool {
    let (Some(new), Some(report), Some((_, heard))) = (&new.report, &old.report, old.heard) else {
        return false;
    };
    (&new.name, &new.host) == (&report.name, &report.host)
        && Duration::from_millis(new.uptime_ms) < now.since(heard)
}
