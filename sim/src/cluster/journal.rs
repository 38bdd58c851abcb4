//! What happened in a run, for failure messages and coverage.

use std::{collections::BTreeSet, fmt};

use mosaik_proto::time::Instant;

use super::{action::Action, incident::Kind, workload::State};
use crate::net::HostId;

#[derive(Debug, Default)]
pub(crate) struct Journal {
    entries: Vec<(Instant, Event)>,
    /// The actions, with the workloads and factors that they have met.
    pub(super) pairs: BTreeSet<(Action, String)>,
    /// The action in progress.
    action: Option<Action>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Action(Action),
    /// The action has ended.
    Done,
    /// The deletion of the workload with this number has begun.
    Deletion(usize),
    Incident(Kind, HostId),
    /// The operator has changed the state of the workload with this number.
    State(usize, State),
    /// All members but this one have been healed.
    Minority(HostId),
    /// A program has exited by itself, for this reason.
    Exit(HostId, String),
    /// A rolling restart has begun.
    Rollout,
    /// A command of the operator, or another remark.
    Note(String),
}

impl Journal {
    pub(super) fn push(&mut self, now: Instant, event: Event) {
        match &event {
            Event::Action(action) => self.action = Some(*action),
            Event::Done => self.action = None,
            Event::Incident(kind, _) => self.pair_with_action(format!("{:?}", kind.factor())),
            _ => {}
        }
        self.entries.push((now, event));
    }

    /// Records that the action in progress has met a workload or a factor.
    pub(super) fn pair_with_action(&mut self, name: String) {
        if let Some(action) = self.action {
            self.pairs.insert((action, name));
        }
    }

    /// Returns true if the action in progress has begun a rolling restart.
    pub(super) fn is_in_rollout(&self) -> bool {
        let is_phase =
            |event: &&Event| matches!(event, Event::Action(_) | Event::Rollout | Event::Done);
        self.events().rfind(is_phase) == Some(&Event::Rollout)
    }

    pub(crate) fn events(&self) -> impl DoubleEndedIterator<Item = &Event> + Clone {
        self.entries.iter().map(|(_, event)| event)
    }

    pub(crate) fn has(&self, event: &Event) -> bool {
        self.events().any(|other| other == event)
    }
}

impl fmt::Display for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, event) in &self.entries {
            write!(f, "\n{:>10.3}  ", at.since(Instant::ZERO).as_secs_f64())?;
            match event {
                Event::Action(action) => write!(f, "{action:?}")?,
                Event::Incident(kind, host) if !kind.is_global() => {
                    write!(f, "{kind:?} of {host}")?
                }
                Event::Incident(kind, _) => write!(f, "{kind:?}")?,
                Event::State(workload, state) => write!(f, "  workload {workload} is {state:?}")?,
                Event::Done => f.write_str("  done")?,
                Event::Deletion(workload) => write!(f, "  delete workload {workload}")?,
                Event::Minority(host) => write!(f, "all but {host} are healed")?,
                Event::Exit(host, why) => write!(f, "{host} exits: {why}")?,
                Event::Rollout => f.write_str("  rolling restart")?,
                Event::Note(note) => write!(f, "  {note}")?,
            }
        }
        Ok(())
    }
}
