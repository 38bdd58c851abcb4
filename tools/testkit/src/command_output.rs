//! Runs a command to its end.

use std::{
    io::{self, Write as _},
    process::{Command, Stdio},
    thread,
};

use serde_json::Value;

use crate::Process;

/// The exit code and output of a finished process.
#[derive(Debug)]
pub struct CommandOutput {
    /// The exit code.
    pub code: i32,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
}

impl CommandOutput {
    /// Runs a command with empty standard input. See [`Process::finish`].
    #[track_caller]
    pub fn of(command: &mut Command) -> Self {
        Self::with_stdin(command, Stdio::null())
    }

    /// Runs a command with `input` in a pipe.
    #[track_caller]
    pub fn with_input(command: &mut Command, input: impl Into<Vec<u8>>) -> Self {
        let (reader, mut writer) = io::pipe().expect("a pipe");
        let input = input.into();
        // The command may end before it has read everything.
        thread::spawn(move || writer.write_all(&input));
        Self::with_stdin(command, reader)
    }

    /// Runs a command with this standard input, such as a file.
    #[track_caller]
    pub fn with_stdin(command: &mut Command, stdin: impl Into<Stdio>) -> Self {
        Process::start_with_stdin(&format!("{command:?}"), command, stdin.into()).finish()
    }

    /// Asserts the exit code 0, and returns standard output without trailing white space.
    #[track_caller]
    pub fn success(self) -> String {
        assert_eq!(self.code, 0, "{}{}", self.out, self.err);
        self.out.trim_end().to_owned()
    }

    /// Asserts the exit code, and that standard error contains all of `texts`.
    #[track_caller]
    pub fn fails(&self, code: i32, texts: &[&str]) {
        let is_explained = texts.iter().all(|text| self.err.contains(text));
        assert!(self.code == code && is_explained, "exit code {}: {}", self.code, self.err);
    }

    /// Parses standard output.
    #[track_caller]
    pub fn json(&self) -> Value {
        match serde_json::from_str(&self.out) {
            Ok(value) => value,
            Err(error) => panic!("{error}: {self:?}"),
        }
    }
}
