//! What an operator does to a cluster.

use std::{fmt, time::Duration};

use mosaik_proto::rng::Rng;

use super::{environment::Factors, incident::Incident, plan};
use crate::clock::millis;

/// The time that a plan allows for an action. Actions take as long as they need.
const ACTION_TIME: Duration = Duration::from_secs(10);

/// A procedure of the runbook, carried out with the commands of the `mosaik` CLI.
///
/// The seed chooses hosts, collections and variants. An action that has nothing to act on does
/// nothing: `Replace` and `Recover` need three servers, and those on collections need a workload
/// that [names one](crate::Workload::collection).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Action {
    /// Restarts the servers one by one, waiting for redundancy in between, and then the clients.
    Deploy,
    /// Opens a collection that is new, closed or deleted, in the running processes or by a deployment.
    Add,
    /// Has all processes drop their handles of a collection.
    Close,
    /// Deletes an open or closed collection.
    Delete,
    /// Deletes a collection and opens it again, by a deployment or up to twelve times in a row.
    Recreate,
    /// Replaces one server, or all in turn. Each retires or dies, and its successor starts empty.
    Replace,
    /// Compacts all groups.
    Compact,
    /// Saves a backup of a running server.
    Backup,
    /// Stops all members, and restores the last backup, or one that was taken shortly before. In a swarm,
    /// it may instead delete one group and restore only that, while the others keep running.
    Restore,
    /// Loses all servers but one permanently, and forces a new cluster from the survivor.
    Recover,
    /// Replaces the secret in two steps, in the running processes or by two deployments.
    RotateSecret,
}

/// One step of a plan.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Wait(Duration),
    /// Schedules an incident, which overlaps with the following steps.
    Incident(Incident),
    /// The bytes seed the operator's choices, so that they do not depend on earlier steps.
    Action(Action, [u8; 32]),
}

impl Action {
    /// All actions.
    pub const ALL: &[Self] = &[
        Self::Deploy,
        Self::Add,
        Self::Close,
        Self::Delete,
        Self::Recreate,
        Self::Replace,
        Self::Compact,
        Self::Backup,
        Self::Restore,
        Self::Recover,
        Self::RotateSecret,
    ];
}

impl Step {
    /// Draws steps for about `time`, from the factors and a subset of the actions.
    pub(super) fn draw(
        rng: &mut Rng,
        actions: &[Action],
        factors: &Factors,
        members: usize,
        mut time: Duration,
    ) -> Vec<Self> {
        let mut actions = actions.to_vec();
        rng.shuffle(&mut actions);
        actions.truncate(2 + rng.below(4) as usize);
        let mut steps = Vec::new();
        while !time.is_zero() {
            for _ in 0..rng.below(3) {
                steps.extend(Incident::draw(rng, factors, members).map(Self::Incident));
            }
            if !actions.is_empty() && rng.chance(700_000) {
                let action = actions[rng.below(actions.len() as u64) as usize];
                steps.push(Self::Action(action, rng.bytes()));
                time = time.saturating_sub(ACTION_TIME);
            }
            let pause = millis(rng, 1, 8_000);
            steps.push(Self::Wait(pause));
            time = time.saturating_sub(pause);
        }
        steps.retain(|step| plan::includes(step));
        steps
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Wait(time) => write!(f, "wait {time:?}"),
            Self::Incident(incident) => write!(f, "incident {incident}"),
            Self::Action(action, _) => write!(f, "action {action:?}"),
        }
    }
}
