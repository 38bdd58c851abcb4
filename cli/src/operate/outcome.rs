//! The exit code for the result of a command.

use std::process::ExitCode;

use mosaik_operator::internal::Failure;

use crate::process::{Outcome, PROBLEM};

/// Returns the exit code, or the error that `main` prints.
pub(super) fn exit_code<T>(result: Result<T, Failure>) -> Outcome {
    match result {
        Ok(_) => Ok(ExitCode::SUCCESS),
        Err(Failure::Problems(_)) => Ok(PROBLEM.into()),
        Err(failure @ Failure::TimedOut { .. }) => {
            errln!("{failure}");
            Ok(PROBLEM.into())
        }
        Err(Failure::Aborted(message)) => Err(message.into()),
    }
}
