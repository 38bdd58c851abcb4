//! Decides whether the deletion of a group may be requested (GRP-136).
//!
//! If other nodes hold locks or ephemeral entries, the request follows a
//! [wait for them](super::holder_wait). The group may be deleted and created again during that wait,
//! and the request must not delete its successor.

use alloc::vec::Vec;

use crate::{
    core::{Core, Outbox},
    groups::OperatorError,
    ids::PeerId,
    raft::Lineage,
    time::Instant,
};

/// One deletion of a group. Each input has one output, until [`Output::Delete`] or [`Output::Finish`].
#[derive(Debug)]
pub struct DeletionCore {
    me: PeerId,
    /// The lineage that the caller wants to delete.
    lineage: Option<Lineage>,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    New,
    CheckingAccess,
    CheckingOpen,
    Waiting,
    Done,
}

/// An input of [`DeletionCore`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The first input, with the nodes that have locks or ephemeral entries in the local replica.
    Start(Vec<PeerId>),
    /// The response to [`Output::CheckAccess`] or [`Output::CheckOpen`].
    Checked(Result<(), OperatorError>),
    /// The response to [`Output::WaitForHolders`].
    Waited {
        /// The member's lineage after the wait.
        lineage: Option<Lineage>,
        /// The lineages whose deletion the member has reported since the start.
        deleted: Vec<Lineage>,
    },
}

/// An output of [`DeletionCore`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Request [`DeletionInput::Check`](crate::groups::DeletionInput::Check).
    CheckAccess,
    /// Request [`DeletionInput::CheckOpen`](crate::groups::DeletionInput::CheckOpen).
    CheckOpen,
    /// Run a [`HolderWait`](super::holder_wait::HolderWait).
    WaitForHolders,
    /// Request the deletion, and return its result.
    Delete,
    /// Request nothing, and return this result.
    Finish(Result<(), OperatorError>),
}

impl DeletionCore {
    /// Prepares the deletion of the lineage that the member on the node `me` has.
    #[must_use]
    pub const fn new(me: PeerId, lineage: Option<Lineage>) -> Self {
        Self { me, lineage, state: State::New }
    }

    fn after_wait(&self, lineage: Option<Lineage>, deleted: &[Lineage]) -> Output {
        if lineage == self.lineage {
            return Output::Delete;
        }
        // Another lineage is the next generation, or the result of a recovery.
        let was_deleted = self.lineage.is_some_and(|own| deleted.contains(&own));
        Output::Finish(if was_deleted { Ok(()) } else { Err(OperatorError::NoQuorum) })
    }
}

impl Core for DeletionCore {
    type Env<'a> = ();
    type Event = Input;
    type Action = Output;

    fn handle(&mut self, (): (), input: Input, out: &mut Outbox<Output>) {
        let output = match (self.state, input) {
            (State::New, Input::Start(holders)) if holders.iter().all(|it| *it == self.me) => {
                Output::Delete
            }
            (State::New, Input::Start(_)) => Output::CheckAccess,
            // The deletion itself reports the other errors of both checks.
            (State::CheckingAccess, Input::Checked(Err(error @ OperatorError::ReadOnly))) => {
                Output::Finish(Err(error))
            }
            (State::CheckingAccess, Input::Checked(_)) => Output::CheckOpen,
            // Sessions do not end without a quorum, and the two waits together would outlast the CLI's.
            (State::CheckingOpen, Input::Checked(Err(error @ OperatorError::NotOpen { .. }))) => {
                Output::Finish(Err(error))
            }
            (State::CheckingOpen, Input::Checked(_)) => Output::WaitForHolders,
            (State::Waiting, Input::Waited { lineage, deleted }) => {
                self.after_wait(lineage, &deleted)
            }
            (state, input) => {
                debug_assert!(false, "{input:?} was not requested in {state:?}");
                return;
            }
        };
        self.state = match output {
            Output::CheckAccess => State::CheckingAccess,
            Output::CheckOpen => State::CheckingOpen,
            Output::WaitForHolders => State::Waiting,
            Output::Delete | Output::Finish(_) => State::Done,
        };
        out.push(output);
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::safety::step_once;

    /// Only this crate can construct the error. The other tests are in `tests/cores`.
    #[test]
    fn grp_136_a_deletion_of_data_that_is_closed_elsewhere_does_not_wait() {
        let holder = PeerId::from_bytes([2; 32]);
        let core = &mut DeletionCore::new(PeerId::from_bytes([1; 32]), None);
        step_once(core, (), Input::Start(Vec::from([holder])));
        assert_eq!(step_once(core, (), Input::Checked(Ok(()))), Some(Output::CheckOpen));
        let error = OperatorError::NotOpen { group: "orders".into(), peers: Vec::from([holder]) };
        let output = step_once(core, (), Input::Checked(Err(error.clone())));
        assert_eq!(output, Some(Output::Finish(Err(error))));
    }
}
