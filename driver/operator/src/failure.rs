//! The ways in which a command fails.

use std::io;

use mosaik_driver::{backup, groups::control::GroupState};
use serde::{Deserialize, Serialize};

use super::console::Console;

pub(super) type Fallible<T> = Result<T, Failure>;

/// The reason why a command did not succeed.
#[derive(Debug, thiserror::Error, Serialize, Deserialize, derive_more::From)]
pub enum Failure {
    /// The command ran, and failed for some groups (exit code 1). It may have changed the others.
    /// It has already printed these lines.
    #[error("{}", .0.join("\n"))]
    Problems(Vec<String>),
    /// Some groups did not reach the awaited state (exit code 1).
    #[error("Timed out waiting for {late}.")]
    TimedOut {
        /// The last state of all selected groups.
        groups: Vec<GroupState>,
        /// The titles of the groups that did not reach it.
        late: String,
    },
    /// The command could not run, or lost contact with the node (exit code 2). The message says so
    /// if an operation may have taken effect. It is neither printed yet nor escaped.
    #[error("{0}")]
    #[from(String, &str)]
    Aborted(String),
}

impl Failure {
    /// Converts an error, and adds the advice if a volume is full.
    pub(super) fn advising_if_full(error: &backup::Error, advice: &str) -> Self {
        Self::Aborted(if error.is_full() {
            format!("{error}. {advice}")
        } else {
            error.to_string()
        })
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Aborted(error.to_string())
    }
}

impl From<backup::Error> for Failure {
    fn from(error: backup::Error) -> Self {
        Self::Aborted(error.to_string())
    }
}

/// The failures of single groups, after which a command continues with the others.
#[derive(Default)]
#[must_use]
pub(super) struct Problems(Vec<String>);

impl Problems {
    /// Prints a line of error output, and makes the command fail in the end.
    pub(super) fn report(&mut self, console: &dyn Console, line: String) {
        console.err(&line);
        self.0.push(line);
    }

    pub(super) fn and(mut self, later: Self) -> Self {
        self.0.extend(later.0);
        self
    }

    pub(super) fn into_result(self) -> Fallible<()> {
        if self.0.is_empty() { Ok(()) } else { Err(Failure::Problems(self.0)) }
    }
}
