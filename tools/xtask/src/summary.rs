//! The results of a list of checks, and the exit code that follows from them.

use std::{process::ExitCode, time::Instant};

use crate::finding::Finding;

/// The exit code if nothing failed, but the time budget ended before every check had run.
const INCOMPLETE: u8 = 3;

/// The names of the checks that did not pass.
#[derive(Debug, Default)]
pub(crate) struct Summary {
    failed: Vec<String>,
    not_run: Vec<String>,
}

impl Summary {
    /// Runs a check, and prints its findings and its time.
    pub(crate) fn run(&mut self, name: &str, check: impl FnOnce() -> Vec<Finding>) {
        println!("── {name}");
        let begin = Instant::now();
        let findings = check();
        for finding in &findings {
            println!("{finding}");
        }
        let seconds = begin.elapsed().as_secs_f32();
        println!("── {name}: {} findings, {seconds:.1} s", findings.len());
        if !findings.is_empty() {
            self.failed.push(name.to_owned());
        }
    }

    /// Records a check for which no time was left.
    pub(crate) fn not_run(&mut self, name: &str) {
        self.not_run.push(name.to_owned());
    }

    /// Prints what did not pass, and returns the exit code.
    pub(crate) fn finish(self) -> ExitCode {
        let mut code = ExitCode::SUCCESS;
        if !self.not_run.is_empty() {
            println!("Not run, because the time budget ended: {}", self.not_run.join(", "));
            code = ExitCode::from(INCOMPLETE);
        }
        if !self.failed.is_empty() {
            println!("Failed: {}", self.failed.join(", "));
            code = ExitCode::FAILURE;
        }
        code
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_not_hidden_by_later_checks() {
        let mut summary = Summary::default();
        summary.run("a", || vec![Finding::new("a", "is broken")]);
        summary.run("b", Vec::new);
        summary.not_run("c");
        assert_eq!(summary.finish(), ExitCode::FAILURE);
    }
}
