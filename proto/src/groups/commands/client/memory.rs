//! Lets removals through while there is no memory for other commands (MEM-20, MEM-22).

use super::Client;
use crate::{
    admission::EntryCounter,
    core::Outbox,
    groups::{Outcome, Output, Rejection, bonds::frames::Halt},
};

impl Client {
    /// Ends the commands that a halted member does not send, as their deadline would.
    pub(in crate::groups::commands) fn on_halt(
        &mut self,
        halt: Option<Halt>,
        out: &mut Outbox<Output>,
    ) {
        self.is_behind = halt == Some(Halt::Memory);
        match halt {
            Some(Halt::Memory) => {
                self.give_up_additions(0, out);
                self.leave_ended_session(out);
            }
            Some(Halt::Failure) => {
                let mut at = 0;
                while at < self.batches.len() {
                    at = self.expire(at, Rejection::Closed, out);
                }
            }
            None => {}
        }
    }

    /// A member that is behind cannot wait for its own table to show the end of its session.
    pub(super) fn leave_ended_session(&mut self, out: &mut Outbox<Output>) {
        if self.is_behind && self.is_ending() {
            self.drop_session(Outcome::Unknown, out);
        }
    }

    /// Gives up the commands from the batch `at` onwards that store a value. Removals stay.
    pub(super) fn give_up_additions(&mut self, mut at: usize, out: &mut Outbox<Output>) {
        let counter = self.entry_counter.unwrap_or(EntryCounter(|_| Some(1)));
        while let Some(batch) = self.batches.get(at) {
            let mut kinds = counter.each(&batch.data).map(|size| size.is_some());
            let Some(adds) = kinds.next() else {
                at += 1;
                continue;
            };
            let alike = 1 + kinds.take_while(|next| *next == adds).count();
            self.split(at, alike as u32);
            at = if adds { self.expire(at, Rejection::MemoryFull, out) } else { at + 1 };
        }
    }
}
