//! Running this program again as a child process.

use std::{
    io::{self, BufRead as _, BufReader, Lines},
    process::{self, ChildStdout, Command, Stdio},
};

use mosaik_testkit::ChildGuard;

/// A child process that is killed on drop.
pub(crate) struct Child {
    _process: ChildGuard,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Child {
    pub(crate) fn start(args: &[&str]) -> io::Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        let mut process =
            ChildGuard::spawn(command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let lines = BufReader::new(process.stdout.take().expect("stdout is piped")).lines();
        Ok(Self { _process: process, lines })
    }

    /// Waits for the next line that the process prints.
    pub(crate) fn line(&mut self) -> io::Result<String> {
        self.lines.next().unwrap_or_else(|| Err(io::Error::other("the child process has exited")))
    }
}

/// Makes this process exit when its parent does, even if the parent is killed.
pub(crate) fn exit_with_parent() {
    std::thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        process::exit(0);
    });
}
