//! Opens closed collections for the procedures that need their last writes.

use super::{open_everywhere, wait_for_servers};
use crate::cluster::{deployment::Flow, operator::Operator, workload::State};

/// Opens all stored collections until every server has their writes, and returns those that were closed.
pub(super) fn open_all(operator: &mut Operator<'_>) -> Flow<Vec<usize>> {
    let deployment = &*operator.deployment;
    let mut closed = deployment.workloads_in(&[State::Closed, State::Deleted]);
    closed.retain(|number| deployment.workloads[*number].has_closed_store());
    if !closed.is_empty() {
        open_everywhere(operator, &closed)?;
        wait_for_servers(operator)?;
    }
    Ok(closed)
}

pub(super) fn close_again(operator: &mut Operator<'_>, workloads: &[usize]) {
    for workload in workloads {
        operator.deployment.set_state(*workload, State::Closed);
    }
}
