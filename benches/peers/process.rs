//! Child processes that never outlive the benchmark.

use std::{
    io::{self, BufRead as _, BufReader, Write as _},
    os::unix::process::CommandExt as _,
    process::{Command, Stdio},
    sync::mpsc::{self, Receiver, RecvTimeoutError},
    thread,
    time::Duration,
};

use anyhow::{Result, bail};
use mosaik_testkit::ChildGuard;

use crate::link::check;

/// The prefix of the line with which an agent reports a failure.
pub(crate) const ERROR: &str = "error: ";

/// A child process that is killed on drop, or when the thread that started it exits.
pub(crate) struct Process(ChildGuard);

impl Process {
    pub(crate) fn start(command: &mut Command) -> io::Result<Self> {
        // SAFETY: the closure makes one system call, without pointers, and does not allocate.
        unsafe { command.pre_exec(|| check(libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL))) };
        ChildGuard::spawn(command).map(Self)
    }
}

/// The parent's handle to the process on one host.
pub(crate) struct Agent {
    process: Process,
    lines: Receiver<String>,
    timeout: Duration,
}

impl Agent {
    pub(crate) fn start(mut command: Command, timeout: Duration) -> Result<Self> {
        let mut process = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let output = BufReader::new(process.0.stdout.take().expect("stdout is piped"));
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|it| sender.send(it))
        });
        Ok(Self { process, lines, timeout })
    }

    /// Waits for the next line that the process prints.
    pub(crate) fn read_line(&mut self) -> Result<String> {
        match self.lines.recv_timeout(self.timeout) {
            Ok(line) if line.starts_with(ERROR) => bail!("{}", &line[ERROR.len()..]),
            Ok(line) => Ok(line),
            Err(RecvTimeoutError::Timeout) => bail!("no result within {:?}", self.timeout),
            Err(RecvTimeoutError::Disconnected) => bail!("exited: {}", self.process.0.wait()?),
        }
    }

    /// Returns the failure that the process has reported, if any.
    pub(crate) fn error(&self) -> Option<String> {
        self.lines.try_iter().find_map(|line| line.strip_prefix(ERROR).map(str::to_owned))
    }

    /// Sends the process a line.
    pub(crate) fn send(&mut self, line: &str) {
        // If the process has exited, the next read reports why.
        let _ = writeln!(self.process.0.stdin.as_mut().expect("stdin is piped"), "{line}");
    }
}
