//! The data directory that a command works on, and what its files say.

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use mosaik_proto::{PeerId, host::fs};

use super::{failure::Fallible, format, select};
use crate::{
    backup::{self, GroupInfo},
    groups::control::{Condition, GroupState, MemberState},
};

/// The node and the groups that a command applies to.
#[derive(Clone, Debug)]
pub struct Target {
    /// The node's data directory.
    pub dir: PathBuf,
    /// The name of one group, or a prefix of its id. `None` selects all groups.
    pub group: Option<String>,
    /// The timeout for each step that waits for the cluster.
    pub timeout: Duration,
}

impl Target {
    /// Reads the node's peer id from the data directory.
    #[must_use]
    pub fn peer(&self) -> Option<PeerId> {
        fs::read_to_string(self.dir.join("key.pub")).ok()?.trim().parse().ok()
    }

    /// Fails if a process holds the directory's lock. Call it after finding no control channel.
    pub(super) fn stopped(&self) -> Fallible<()> {
        let Some(holder) = backup::holder(&self.dir)? else { return Ok(()) };
        Err(format!(
            "{:?} is in use by {}, which has no control channel: it is starting, stopping, or an older version",
            self.dir,
            format::clean(&holder)
        )
        .into())
    }

    /// All groups that have storage in the directory.
    pub(super) fn stored(&self) -> Fallible<Vec<GroupState>> {
        match backup::list(&self.dir) {
            Err(backup::Error::NoGroups { .. }) => Ok(Vec::new()),
            groups => Ok(groups?.iter().map(closed).collect()),
        }
    }

    /// The groups that have storage in the directory, and are not among the `open` ones.
    pub(super) fn stored_except(&self, open: &[GroupState]) -> Fallible<Vec<GroupState>> {
        let open: BTreeSet<_> = open.iter().map(|group| group.id).collect();
        // Reading the logs takes long, so it is done only if there is storage of another group.
        let names = fs::read_dir(&self.dir)?.flatten().map(|entry| entry.file_name());
        let mut ids = names.filter_map(|name| name.to_str()?.parse().ok());
        if ids.all(|id| open.contains(&id)) {
            return Ok(Vec::new());
        }
        Ok(self.stored()?.into_iter().filter(|group| !open.contains(&group.id)).collect())
    }

    /// Sorts the groups, and keeps the selected ones. Fails if no group is left.
    pub(super) fn select(&self, mut groups: Vec<GroupState>) -> Fallible<Vec<GroupState>> {
        groups.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        match &self.group {
            _ if groups.is_empty() => Err(format!("found no groups in {:?}", self.dir).into()),
            Some(text) => Ok(vec![select::group(&groups, text)?]),
            None => Ok(groups),
        }
    }
}

/// Converts the stored or backed-up metadata of a group to the state of a closed group.
pub(super) fn closed(group: &GroupInfo) -> GroupState {
    let voters = group.voters.iter().map(|&id| MemberState { id, voter: true, reachable: None });
    GroupState {
        id: group.id,
        name: group.name.clone(),
        lineage: group.lineage,
        leader: None,
        committed: group.committed.0,
        last: group.last.0,
        members: voters.collect(),
        condition: if group.eventual { Condition::Eventual } else { Condition::Closed },
        other_cluster: None,
        blocked: None,
        warning: None,
    }
}
