//! Describes commands to the admission of writes.

use mosaik_proto::internal::{admission::Demand, compaction::Effect};
use mosaik_storage::internal::Proposed;

use super::command_queue::CommandQueue;
use crate::{
    groups::{apply::machine_lock::MachineLock, state_machine::StateMachine},
    outlined,
};

/// The commands of one call, before they are queued.
pub(super) struct ProposedCommands<'a, M: StateMachine> {
    pub(super) queue: &'a CommandQueue,
    pub(super) machine: &'a MachineLock<M>,
    pub(super) commands: &'a [M::Command],
    /// Of the writes of workers and locks, only a transaction that confirms a job can grow the content.
    pub(super) of_session: bool,
}

impl<M: StateMachine> Proposed for ProposedCommands<'_, M> {
    #[inline]
    fn demand(&self) -> Demand {
        Demand {
            bytes: self.commands.iter().map(M::bytes_in).sum(),
            ends_job: self.of_session,
            ..self.queue.pending()
        }
    }

    fn adds_data(&self) -> bool {
        self.commands.iter().any(M::adds_data)
    }

    fn entries(&self) -> u64 {
        self.commands.iter().map(M::entries_in).sum()
    }

    fn effect(&self, adds_data: bool) -> Option<Effect> {
        let growth = M::GROWTH?;
        let mut logged = 0;
        for command in self.commands {
            logged += outlined::encode(command).ok()?.len() as u64;
        }
        // A removal is admitted anyway, and may come from a destructor that runs under the lock.
        let state = if adds_data { self.machine.read() } else { self.machine.try_read()? };
        let growth = self.commands.iter().map(|command| growth(&state.machine, command)).sum();
        Some(Effect::new(logged, growth))
    }
}
