//! Runs the data commands. Their arguments are JSON, so they are split as a shell would.

use std::{
    fs::File,
    process::{Command, Stdio},
};

use mosaik_testkit::{CommandOutput, Process, timeout};

use crate::host::{Host, duration_arg, with_operation_timeout};

impl Host {
    /// Builds a command from words that may be in single quotes. Its timeout only detects a hang.
    pub(crate) fn cli(&self, line: &str) -> Command {
        let mut command = self.command(&format!("MOSAIK_TIMEOUT={}", duration_arg(timeout())));
        for (index, part) in with_operation_timeout(line).split('\'').enumerate() {
            match index % 2 {
                0 => command.args(part.split_whitespace()),
                _ => command.arg(part),
            };
        }
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    pub(crate) fn mosaik(&self, line: &str) -> CommandOutput {
        CommandOutput::of(&mut self.cli(line))
    }

    /// Runs a command that has to succeed, and returns its output without the last line break.
    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> String {
        self.mosaik(line).success()
    }

    /// Runs a command with `input` in a pipe.
    pub(crate) fn piped(&self, line: &str, input: impl Into<Vec<u8>>) -> CommandOutput {
        CommandOutput::with_input(&mut self.cli(line), input)
    }

    /// Runs a command with `input` in a regular file.
    pub(crate) fn redirected(&self, line: &str, input: impl AsRef<[u8]>) -> CommandOutput {
        self.0.write("input", input);
        let file = File::open(self.0.join("input")).expect("the file exists");
        CommandOutput::with_stdin(&mut self.cli(line), file)
    }

    /// Starts a command whose standard input stays open.
    pub(crate) fn spawn(&self, line: &str) -> Process {
        Process::start(line, &mut self.cli(line))
    }

    /// Starts `watch` or `tail`, and waits until the node has accepted it.
    pub(crate) fn follow(&self, line: &str) -> Process {
        let follower = self.spawn(line);
        let message = follower.next_err_line();
        assert!(message.starts_with("Following"), "{message}");
        follower
    }
}
