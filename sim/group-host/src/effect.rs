//! What a host asks of the harness that runs it.

use mosaik_proto::{
    groups::{Input, NodeInput},
    ids::GroupId,
    raft::Lineage,
};

use crate::Job;

/// A result of [`GroupHost::poll`](crate::GroupHost::poll). Handle these in their order.
#[derive(Debug)]
pub enum Effect {
    /// Feed this input to a group.
    Input(GroupId, Input),
    /// Feed this input to all groups.
    Node(NodeInput),
    /// Edit the node's record with [`GroupHost::advertise`](crate::GroupHost::advertise).
    Record,
    /// A state machine has completed this job, and no later one. The lineage is the one that was
    /// passed with the job's output.
    Done(GroupId, Option<Lineage>, Job),
    /// The member has left, and may join again.
    Closed(GroupId),
    /// The core has broken its contract with the driver.
    Violation(String),
}
