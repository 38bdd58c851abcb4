//! The data directory that a command works on, and what its files say.

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use mosaik_driver::{
    backup::{self, GroupInfo},
    groups::control::{Condition, GroupState, MemberState},
    internal::{
        backup::{describe, describe_intact},
        closed_store,
        data_dir::{About, Unfinished},
        tombstone_file,
    },
};
use mosaik_os::internal::fs;
use mosaik_proto::{PeerId, ids::GroupId, internal::sorted::sort_by};
use mosaik_storage::internal::Directory;

use super::{
    failure::{Failure, Fallible},
    format, select,
};

/// The node and the groups that a command applies to.
#[derive(Clone, Debug)]
pub struct Target {
    /// The node's data directory. It is empty for a command that runs in a node without one.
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
        let Some(holder) = mosaik_driver::internal::backup::holder(&self.dir)? else {
            return Ok(());
        };
        Err(format!(
            "{:?} is in use by {}, which has no control channel: it is starting or stopping",
            self.dir,
            format::clean(&holder)
        )
        .into())
    }

    /// Describes a restore or recovery of the directory that has not finished.
    pub(super) fn unfinished(&self) -> Option<String> {
        Unfinished::find(&self.dir).map(|state| state.describe(&self.dir))
    }

    /// All groups that have storage in the directory. A corrupt one is marked as blocked.
    pub(super) fn stored(&self) -> Fallible<Vec<GroupState>> {
        match backup::list(&self.dir) {
            Err(backup::Error::NoGroups { .. }) => Ok(Vec::new()),
            Err(error) if error.damaged_group().is_some() => self.readable_except(&[]),
            groups => Ok(groups?.iter().map(closed).collect()),
        }
    }

    /// The ids and names of the groups that have storage in the directory, and are not among the `open`
    /// ones. It reads no log, so it is fast and works on corrupt stores.
    pub(super) fn named_except(&self, open: &[GroupState]) -> Fallible<Vec<GroupState>> {
        let open: BTreeSet<_> = open.iter().map(|group| group.id).collect();
        let mut stores = closed_store::all(&self.dir)?;
        stores.retain(|(id, _)| !open.contains(id));
        let groups = stores.into_iter().map(|(id, path)| {
            let about = About::read(&path);
            named(id, about.name().map(str::to_owned), about.is_eventual())
        });
        Ok(groups.collect())
    }

    /// Like [`named_except`](Self::named_except), with what the logs say. A corrupt store is marked as blocked.
    pub(super) fn readable_except(&self, open: &[GroupState]) -> Fallible<Vec<GroupState>> {
        let named = self.named_except(open)?;
        Ok(named.into_iter().filter_map(|group| self.read_or_mark(group)).collect())
    }

    /// Like [`read`](Self::read), but marks a corrupt store as blocked.
    pub(super) fn read_or_mark(&self, group: GroupState) -> Option<GroupState> {
        // The files of an open eventual collection can change during the first attempt.
        match self.read(&group).or_else(|_| self.read(&group)) {
            Ok(stored) => stored,
            Err(why) => Some(GroupState { blocked: Some(why.to_string()), ..group }),
        }
    }

    /// Reads the log of a group. Returns `None` if it has none.
    pub(super) fn read(&self, group: &GroupState) -> Fallible<Option<GroupState>> {
        let path = self.dir.join(group.id.to_string());
        Ok(describe(group.id, &path)?.as_ref().map(closed))
    }

    /// Checks all files of a group, and describes their damage.
    pub(super) fn damage(&self, id: GroupId) -> Option<String> {
        let path = self.dir.join(id.to_string());
        let check = || describe_intact(id, &path).err().map(|error| error.to_string());
        // The files of an open eventual collection can change during a check, and then look corrupt.
        check().filter(|damage| check().as_ref() == Some(damage))
    }

    /// Returns true if the node has taken part in the deletion of a group.
    pub(super) fn has_tombstones(&self) -> bool {
        !tombstone_file::load(&Directory::read_only(&self.dir)).is_empty()
    }

    /// Like [`select`](Self::select), for open and other groups. A name selects an open group first,
    /// because a closed one with other types may share it.
    pub(super) fn select_among(
        &self,
        mut open: Vec<GroupState>,
        stored: Vec<GroupState>,
    ) -> Fallible<Vec<GroupState>> {
        if self.group.is_some()
            && let Ok(found) = self.select(open.clone())
        {
            return Ok(found);
        }
        open.extend(stored);
        self.select(open)
    }

    pub(super) fn no_groups(&self) -> Failure {
        if self.dir.as_os_str().is_empty() {
            return "found no groups on the node".into();
        }
        format!("found no groups in {:?}", self.dir).into()
    }

    /// Sorts the groups, and keeps the selected ones. Fails if no group is left.
    pub(super) fn select(&self, mut groups: Vec<GroupState>) -> Fallible<Vec<GroupState>> {
        sort_by(&mut groups, |a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        match &self.group {
            _ if groups.is_empty() => Err(self.no_groups()),
            Some(text) => Ok(vec![select::group(&groups, text)?]),
            None => Ok(groups),
        }
    }
}

/// Returns true if the state of a group comes from its files.
pub(super) const fn is_stored(group: &GroupState) -> bool {
    matches!(group.condition, Condition::Closed | Condition::Eventual)
}

/// Converts the stored or backed-up metadata of a group to the state of a closed group.
pub(super) fn closed(group: &GroupInfo) -> GroupState {
    let voters = group.voters.iter().map(|&id| MemberState { id, voter: true, reachable: None });
    GroupState {
        lineage: group.lineage,
        committed: group.committed.0,
        last: group.last.0,
        members: voters.collect(),
        ..named(group.id, group.name.clone(), group.eventual)
    }
}

/// Returns the state of a group that is known only by its id and name.
pub(super) const fn named(id: GroupId, name: Option<String>, is_eventual: bool) -> GroupState {
    GroupState {
        id,
        name,
        type_name: None,
        lineage: None,
        leader: None,
        committed: 0,
        last: 0,
        members: Vec::new(),
        condition: if is_eventual { Condition::Eventual } else { Condition::Closed },
        other_cluster: None,
        blocked: None,
        warning: None,
        full_members: Vec::new(),
        behind_for_memory: Vec::new(),
    }
}
