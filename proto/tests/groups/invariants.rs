//! The group invariants that are checked after every simulation step.

use std::collections::BTreeMap;

use mosaik_proto::raft::{Lineage, ReplicaId, Role, Term};

use crate::cluster::Host;

#[derive(Debug, Default)]
pub(crate) struct Invariants {
    /// The leader of each term in each cluster.
    leaders: BTreeMap<(Lineage, Term), ReplicaId>,
}

impl Invariants {
    pub(crate) fn check(&mut self, at: usize, hosts: &[Host]) {
        let Some(status) = &hosts[at].status else { return };
        if let (Role::Leader, Some(lineage), Some(replica)) =
            (status.role, status.lineage, status.replica)
        {
            let first = *self.leaders.entry((lineage, status.term)).or_insert(replica);
            assert_eq!(first, replica, "one leader in {:?} of {lineage:?}", status.term);
        }
    }
}
