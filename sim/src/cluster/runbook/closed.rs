//! The remedies for collections that are stored, but not open.

use mosaik_driver::operator::{Failure, format::title};

use super::{open_everywhere, wait_for_servers};
use crate::{
    cluster::{
        command::Command,
        deployment::Flow,
        operator::{Operator, is_late_and_stored},
        workload::{Slot, State},
    },
    net::HostId,
};

/// Opens the closed collections that a command has failed for, and forgets those that are abandoned.
/// Returns true if there were any.
pub(in crate::cluster) fn follow_remedy(
    operator: &mut Operator<'_>,
    host: HostId,
    failure: &Failure,
) -> Flow<bool> {
    let mut has_acted = false;
    for title in closed_titles(failure) {
        let name = title.rsplit_once('#').map(|(name, _)| name);
        let workloads = &operator.deployment.workloads;
        let owner = workloads.iter().position(|slot| slot.group() == name);
        let is_abandoned = |slot: &Slot| slot.state == State::Abandoned && slot.group().is_none();
        match owner.map(|number| (number, workloads[number].state)) {
            Some((number, State::Closed | State::Deleted)) => open_everywhere(operator, &[number])?,
            Some((_, State::Abandoned)) => drop(operator.run(host, &Command::Forget(title))?),
            None if workloads.iter().any(is_abandoned) => {
                drop(operator.run(host, &Command::Forget(title))?);
            }
            _ => continue,
        }
        has_acted = true;
    }
    Ok(has_acted)
}

/// Opens all stored collections until every server has their writes, and returns those that were closed.
pub(super) fn open_all(operator: &mut Operator<'_>) -> Flow<Vec<usize>> {
    let deployment = &*operator.deployment;
    let mut closed = deployment.workloads_in(&[State::Closed, State::Deleted]);
    // The deletion of a collection leaves its store behind.
    closed.retain(|number| {
        let slot = &deployment.workloads[*number];
        let is_in_store =
            slot.collection.as_ref().is_some_and(|collection| collection.part.is_some());
        slot.state == State::Closed || is_in_store
    });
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

fn closed_titles(failure: &Failure) -> Vec<String> {
    match failure {
        Failure::TimedOut { groups, late } => {
            groups.iter().filter(|group| is_late_and_stored(group, late)).map(title).collect()
        }
        Failure::Problems(lines) => {
            let closed =
                lines.iter().filter_map(|line| line.split_once(": failed: the group is not open,"));
            closed.map(|(title, _)| title.to_owned()).collect()
        }
        Failure::Aborted(_) => Vec::new(),
    }
}
