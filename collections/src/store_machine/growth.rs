//! The net effect of a store's command, by which a full volume and a full queue judge it.

use std::{collections::BTreeMap, sync::PoisonError, vec::Vec};

use bytes::Bytes;
use mosaik_driver::Datum;
use mosaik_proto::collections::queue;

use super::{AnyReplica, Command, StoreMachine, encoded};
use crate::{content::Kind, part_id::Part};

impl StoreMachine {
    /// STORE-76: predicts the change of the live size, from the branch that would run now.
    pub(super) fn growth(&self, command: &Command) -> i64 {
        match command {
            Command::Write(part, command) => {
                self.inspect(part, |replica| replica.growth(&[command]))
            }
            Command::Transact { when, then, or_else } => {
                let holds = when.iter().all(|(part, condition)| {
                    self.inspect(part, |replica| replica.holds(condition))
                });
                let mut by_part = BTreeMap::<_, Vec<&[u8]>>::new();
                for (part, command) in if holds { then } else { or_else } {
                    by_part.entry(part).or_default().push(command);
                }
                by_part.remove(&Part::CATALOG);
                let growth = |(part, commands): (&Part, Vec<_>)| {
                    self.inspect(part, |replica| replica.growth(&commands))
                };
                by_part.into_iter().map(growth).sum()
            }
            Command::Delete { .. } | Command::EnableSessions => 0,
            Command::Since(_, command) | Command::KeepIds(command) => self.growth(command),
        }
    }

    /// QUE-41: lets the steps of one branch pass the limit of each queue that they do not enlarge.
    pub(crate) fn raise_limits(&self, steps: &mut [(Part, Bytes)]) {
        let mut by_part = BTreeMap::<_, Vec<_>>::new();
        for (part, step) in steps.iter_mut().filter(|(part, _)| part.kind == Kind::Queue) {
            by_part.entry(*part).or_default().push(step);
        }
        // It takes two steps to confirm and to push.
        for (part, steps) in by_part.into_iter().filter(|(_, steps)| steps.len() > 1) {
            let decoded = steps.iter().map(|step| queue::Command::decode(step));
            let Ok(mut commands) = decoded.collect::<Result<Vec<_>, _>>() else { continue };
            let is_raised = self.inspect(&part, |replica| {
                replica.queue().is_some_and(|queue| queue.raise_limits(&mut commands))
            });
            for (step, command) in steps.into_iter().zip(&commands) {
                if is_raised && let Some(raised) = encoded(command) {
                    *step = raised;
                }
            }
        }
    }

    /// Calls `f` with the replica of a collection, or with an empty one.
    fn inspect<R>(&self, part: &Part, f: impl FnOnce(&dyn AnyReplica) -> R) -> R {
        let parts = self.parts.read().unwrap_or_else(PoisonError::into_inner);
        match parts.get(part) {
            Some(replica) => f(&**replica),
            None => f(&*part.kind.untyped(0, self.session)),
        }
    }
}
