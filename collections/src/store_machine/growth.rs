//! The net effect of a store's command, by which a full volume and a full queue judge it.

use std::vec::Vec;

use bytes::Bytes;
use mosaik_driver::Datum;
use mosaik_proto::{
    collections::{
        NetChange,
        queue::{self, Queue},
        store::{Kind, Part},
    },
    internal::{Steps, sorted::SortedMap},
};

use super::{AnyReplica, Command, StoreMachine, untyped};
use crate::{content::SessionNumber, key::EncodeError};

/// Returns the most entries that a command can add.
pub(super) fn entries_in(command: &Command) -> usize {
    let of_step = |part: &Part, command: &[u8]| {
        untyped(part.kind, 0, SessionNumber::default()).entries_in(command)
    };
    let of_branch = |steps: &[(Part, Bytes)]| -> usize {
        let steps = steps.iter().filter(|(part, _)| *part != Part::REQUESTS);
        steps.map(|(part, command)| of_step(part, command)).sum()
    };
    match command {
        Command::Write(part, command) => of_step(part, command),
        Command::Transact { then, or_else, .. } => of_branch(then).max(of_branch(or_else)),
        Command::Since(_, command) | Command::KeepIds(command) => entries_in(command),
        Command::Delete { .. } | Command::EnableSessions => 0,
    }
}

impl StoreMachine {
    /// STORE-76: predicts the change of the live size, from the branch that would run now.
    pub(super) fn growth(&self, command: &Command) -> NetChange {
        match command {
            Command::Write(part, command) => {
                self.inspect(part, |replica| replica.growth(&[command]))
            }
            Command::Transact { when, then, or_else } => {
                let holds = when.iter().all(|(part, condition)| {
                    self.inspect(part, |replica| replica.holds(condition))
                });
                let mut by_part = SortedMap::<_, Vec<&[u8]>>::new();
                for (part, command) in if holds { then } else { or_else } {
                    by_part.entry(part).or_default().push(command);
                }
                by_part.remove(&Part::CATALOG);
                by_part.remove(&Part::REQUESTS);
                let growth = |(part, commands): (&Part, Vec<_>)| {
                    self.inspect(part, |replica| replica.growth(&commands))
                };
                by_part.into_iter().map(growth).sum()
            }
            Command::Delete { .. } | Command::EnableSessions => NetChange::default(),
            Command::Since(_, command) | Command::KeepIds(command) => self.growth(command),
        }
    }

    /// QUE-41 to QUE-43: prepares the queue steps of a branch that confirms jobs. `source_limits` has
    /// the limit of each handle that has received one.
    pub(crate) fn prepare_follow_ups(
        &self,
        branch: &mut Vec<(Part, Bytes)>,
        source_limits: &[(Part, u64)],
    ) -> Result<(), EncodeError> {
        let mut by_part = SortedMap::<_, Vec<_>>::new();
        for (part, step) in branch.extract_if(.., |(part, _)| part.kind == Kind::Queue) {
            by_part.entry(part).or_default().push(queue::Command::decode(&step)?);
        }
        let parts = self.read_parts();
        let empty = Queue::default();
        let steps = by_part.iter_mut().map(|(part, commands)| {
            let queue = parts
                .get(part)
                .and_then(|replica| replica.state().downcast_ref())
                .unwrap_or(&empty);
            let source = source_limits.iter().find(|(source, _)| source == part);
            Steps::new(queue, std::mem::take(commands), source.map(|(_, limit)| *limit))
        });
        let mut steps: Vec<_> = steps.collect();
        Steps::prepare(&mut steps);
        // Only the steps of one collection depend on their order.
        for (part, steps) in by_part.keys().zip(steps) {
            for command in steps.commands {
                branch.push((*part, command.encode()?));
            }
        }
        Ok(())
    }

    /// Calls `f` with the replica of a collection, or with an empty one.
    pub(super) fn inspect<R>(&self, part: &Part, f: impl FnOnce(&dyn AnyReplica) -> R) -> R {
        let parts = self.read_parts();
        match parts.get(part) {
            Some(replica) => f(&**replica),
            None => f(&*untyped(part.kind, 0, self.session)),
        }
    }
}
