//! A child process whose output lines a test can wait for.

use std::{
    io::Write,
    iter,
    process::{Command, ExitStatus, Stdio},
    sync::Arc,
    thread,
    time::Duration,
};

use crate::{
    ChildGuard, CommandOutput, blocking,
    capture::{Capture, Content},
    long_timeout, timeout,
};

/// A running process; dropping it kills it and shows its output if the test is failing.
///
/// Its waits block the thread. They panic after [`timeout`], or as soon as the output that they
/// wait for has ended.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: ChildGuard,
    out: Arc<Capture>,
    err: Arc<Capture>,
    limit: Duration,
}

impl Process {
    /// Starts a process whose standard input stays open. `name` identifies it in failure messages.
    #[track_caller]
    pub fn start(name: &str, command: &mut Command) -> Self {
        Self::start_with_stdin(name, command, Stdio::piped())
    }

    #[track_caller]
    pub(crate) fn start_with_stdin(name: &str, command: &mut Command, stdin: Stdio) -> Self {
        command.stdin(stdin).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = ChildGuard::spawn(command).expect(name);
        let out = Capture::start(child.stdout.take().expect("a pipe"));
        let err = Capture::start(child.stderr.take().expect("a pipe"));
        Self { name: name.to_owned(), child, out, err, limit: timeout() }
    }

    /// Makes all waits use [`long_timeout`], for a process that works for minutes by design.
    #[must_use]
    pub fn long_run(mut self) -> Self {
        self.limit = long_timeout();
        self
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the lines on standard output so far.
    pub fn lines(&self) -> Vec<String> {
        self.out.content().lines.clone()
    }

    /// Returns what the process has written to standard error so far.
    pub fn log(&self) -> String {
        self.err.content().lines.join("\n")
    }

    /// Writes a line to standard input.
    #[track_caller]
    pub fn say(&mut self, line: &str) {
        self.send(&format!("{line}\n"));
    }

    /// Writes exactly this text to standard input.
    #[track_caller]
    pub fn send(&mut self, text: &str) {
        let input = self.child.stdin.as_mut().expect("standard input is open");
        input.write_all(text.as_bytes()).expect(&self.name);
    }

    /// Closes standard input, which makes a [role](crate::child_role) process exit.
    pub fn close_stdin(&mut self) {
        self.child.stdin = None;
    }

    /// Waits until `find` returns something for all the lines on standard output.
    #[track_caller]
    pub fn find<T>(&self, what: &str, mut find: impl FnMut(&[String]) -> Option<T>) -> T {
        self.wait(&self.out, what, |content| find(&content.lines))
    }

    /// Waits until `find` returns something for all the lines on standard error.
    #[track_caller]
    pub fn find_err<T>(&self, what: &str, mut find: impl FnMut(&[String]) -> Option<T>) -> T {
        self.wait(&self.err, what, |content| find(&content.lines))
    }

    /// Waits until a line on standard output contains `text`, and returns it.
    #[track_caller]
    pub fn wait_for_line(&self, text: &str) -> String {
        self.find(text, |lines| lines.iter().find(|line| line.contains(text)).cloned())
    }

    /// Waits until a line on standard error contains `text`.
    #[track_caller]
    pub fn wait_for_log(&self, text: &str) {
        self.find_err(text, |lines| lines.iter().any(|line| line.contains(text)).then_some(()));
    }

    /// Waits for the next line on standard output.
    #[track_caller]
    pub fn next_line(&self) -> String {
        self.wait(&self.out, "the next line", Content::next_line)
    }

    /// Waits for the next line on standard error.
    #[track_caller]
    pub fn next_err_line(&self) -> String {
        self.wait(&self.err, "the next line on standard error", Content::next_line)
    }

    /// Reads lines like [`next_line`](Self::next_line) until `find` returns something for one.
    #[track_caller]
    pub fn find_next<T>(&self, what: &str, mut find: impl FnMut(&str) -> Option<T>) -> T {
        self.wait(&self.out, what, |content| {
            iter::from_fn(|| content.next_line()).find_map(|line| find(&line))
        })
    }

    /// Sends a signal, such as `INT`, `TERM`, `STOP` or `KILL`.
    #[track_caller]
    pub fn signal(&self, signal: &str) {
        self.child.signal(signal);
    }

    /// Kills the process if it is still running, and waits until it has ended.
    pub fn kill(&mut self) {
        self.child.kill();
    }

    /// Returns the exit status if the process has ended.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.child.status()
    }

    /// Waits until the process has ended, without closing its standard input.
    #[track_caller]
    pub fn exited(&mut self) -> ExitStatus {
        let reason = format!("{} is still running", self.name);
        blocking::repeat(self.limit, || self.status().ok_or(&reason))
    }

    /// Closes standard input, waits until the process has ended, and returns all of its output.
    ///
    /// # Panics
    /// If a signal ended the process.
    #[track_caller]
    pub fn finish(mut self) -> CommandOutput {
        self.close_stdin();
        let out = self.wait(&self.out, "its end", |content| content.complete_text());
        let err = self.wait(&self.err, "its end", |content| content.complete_text());
        let status = self.exited();
        let Some(code) = status.code() else { panic!("{} ended with {status}", self.name) };
        CommandOutput { code, out, err }
    }

    #[track_caller]
    fn wait<T>(
        &self,
        pipe: &Capture,
        what: &str,
        find: impl FnMut(&mut Content) -> Option<T>,
    ) -> T {
        match pipe.wait(self.limit, find) {
            Ok(found) => found,
            Err(reason) => panic!("{}: {reason} while the test waited for: {what}", self.name),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            for (title, pipe) in [("output", &self.out), ("errors", &self.err)] {
                // The last lines often explain the failure. A grandchild may keep the pipe open.
                _ = pipe.wait(Duration::from_secs(1), |_| None::<()>);
                let text = pipe.content().lines.join("\n");
                eprintln!("---- {title} of {} ----\n{text}", self.name);
            }
        }
    }
}
