//! The environment in which a command runs.

use std::time::Duration;

use futures_util::future::BoxFuture;
use mosaik_driver::{backup::Progress, groups::control::Responder};

/// The clock and the user of a command: a terminal, a remote administrator, or a simulated operator.
pub trait Console: Sync {
    /// Returns the monotonic time since some fixed moment.
    fn now(&self) -> Duration;

    /// Resolves after `duration`.
    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()>;

    /// Returns random bytes for the id of a request. A node ignores a request that repeats the id
    /// of the previous one, even from another console.
    fn entropy(&self) -> [u8; 32];

    /// Prints a line of output.
    fn out(&self, line: &str);

    /// Prints a line of error output.
    fn err(&self, line: &str);

    /// Asks whether to proceed with the plan that was just printed. An error ends the command with
    /// that message.
    fn confirm(&self) -> BoxFuture<'_, Result<(), String>>;

    /// Announces that the command waits for `what`, until the returned value is dropped.
    #[must_use]
    fn waiting(&self, what: &str) -> Box<dyn Send + '_>;

    /// Returns the callback for the progress of one pass over a backup or a data directory.
    fn progress(&self) -> Box<dyn FnMut(Progress) + Send + '_>;

    /// Returns true once the user has stopped the command, which then removes an unfinished backup.
    fn is_stopped(&self) -> bool {
        false
    }

    /// Shows the lines of a plan, and fails unless the user confirms it.
    fn approve(&self, plan: Vec<String>) -> BoxFuture<'_, Result<(), String>> {
        for line in plan {
            self.err(&line);
        }
        self.confirm()
    }

    /// Returns the node, if the command runs in it. The command then must not block.
    fn node(&self) -> Option<&Responder> {
        None
    }
}

/// Shows a plan with its steps, and fails unless the user confirms it.
pub(super) async fn ask(console: &dyn Console, plan: &str, steps: &[String]) -> Result<(), String> {
    let mut lines = vec![plan.to_owned()];
    lines.extend(steps.iter().map(|step| format!("  {step}")));
    console.approve(lines).await
}
