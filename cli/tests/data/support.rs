//! Runs the data commands. Their arguments are JSON, so they are split as a shell would.

use std::{
    fs::File,
    io::{BufRead as _, BufReader, Write as _},
    process::{Child, Command, Output, Stdio},
    sync::mpsc::{self, Receiver},
    thread,
    time::{Duration, Instant},
};

pub(crate) use crate::host::{CommandOutput, DEADLINE, Host};

/// A running command whose outputs are read line by line. It is killed on drop.
pub(crate) struct Follower {
    pub(crate) process: Child,
    out: Receiver<String>,
    err: Receiver<String>,
}

impl Host {
    /// Builds a command from words that may be in single quotes. Its timeout only detects a hang.
    pub(crate) fn cli(&self, line: &str) -> Command {
        let mut command = self.command("MOSAIK_TIMEOUT=60s");
        for (index, part) in line.split('\'').enumerate() {
            match index % 2 {
                0 => command.args(part.split_whitespace()),
                _ => command.arg(part),
            };
        }
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    pub(crate) fn mosaik(&self, line: &str) -> CommandOutput {
        finish(&mut self.cli(line))
    }

    /// Runs a command that has to succeed, and returns its output without the last line break.
    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> String {
        self.mosaik(line).success()
    }

    /// Runs a command with `input` in a pipe.
    pub(crate) fn piped(&self, line: &str, input: impl Into<Vec<u8>>) -> CommandOutput {
        let mut child = self.cli(line).stdin(Stdio::piped()).spawn().expect("the program runs");
        let mut pipe = child.stdin.take().expect("a pipe");
        let input = input.into();
        // The command may end before it has read everything.
        thread::spawn(move || pipe.write_all(&input));
        output(child.wait_with_output().expect("the process exits"))
    }

    /// Runs a command with `input` in a regular file.
    pub(crate) fn redirected(&self, line: &str, input: impl AsRef<[u8]>) -> CommandOutput {
        self.0.write("input", input);
        finish(self.cli(line).stdin(File::open(self.0.join("input")).expect("the file exists")))
    }

    /// Starts a command whose standard input stays open.
    pub(crate) fn spawn(&self, line: &str) -> Follower {
        Follower::start(&mut self.cli(line))
    }

    /// Starts `watch` or `tail`, and waits until the node has accepted it.
    pub(crate) fn follow(&self, line: &str) -> Follower {
        let follower = self.spawn(line);
        let message = follower.message();
        assert!(message.starts_with("Following"), "{message}");
        follower
    }
}

impl CommandOutput {
    #[track_caller]
    pub(crate) fn success(self) -> String {
        assert_eq!(self.code, 0, "{}", self.err);
        self.out.trim_end().to_owned()
    }

    /// Asserts the exit code, and that the message contains all of `texts`.
    #[track_caller]
    pub(crate) fn fails(&self, code: i32, texts: &[&str]) {
        let is_explained = texts.iter().all(|text| self.err.contains(text));
        assert!(self.code == code && is_explained, "exit code {}: {}", self.code, self.err);
    }
}

impl Follower {
    pub(crate) fn start(command: &mut Command) -> Self {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = command.spawn().expect("the program runs");
        let out = lines(process.stdout.take().expect("a pipe"));
        let err = lines(process.stderr.take().expect("a pipe"));
        Self { process, out, err }
    }

    /// Returns the next line of standard output.
    #[track_caller]
    pub(crate) fn line(&self) -> String {
        self.out.recv_timeout(DEADLINE).expect("a line of output")
    }

    /// Returns the next line of standard error.
    #[track_caller]
    pub(crate) fn message(&self) -> String {
        self.err.recv_timeout(DEADLINE).expect("a message")
    }

    pub(crate) fn send(&mut self, text: &str) {
        let pipe = self.process.stdin.as_mut().expect("a pipe");
        pipe.write_all(text.as_bytes()).expect("the process reads");
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

pub(crate) fn finish(command: &mut Command) -> CommandOutput {
    output(command.output().expect("the program runs"))
}

pub(crate) fn output(Output { status, stdout, stderr }: Output) -> CommandOutput {
    let [out, err] = [stdout, stderr].map(|bytes| String::from_utf8(bytes).expect("text"));
    CommandOutput { code: status.code().expect("the process was not killed by a signal"), out, err }
}

/// Waits for a process without closing its standard input, and returns its exit code.
#[track_caller]
pub(crate) fn exit_code(process: &mut Child) -> Option<i32> {
    eventually(|| process.try_wait().expect("a child process")).code()
}

#[track_caller]
pub(crate) fn eventually<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        assert!(begun.elapsed() < DEADLINE, "timed out");
        thread::sleep(Duration::from_millis(20));
    }
}

fn lines(pipe: impl std::io::Read + Send + 'static) -> Receiver<String> {
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        BufReader::new(pipe).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    lines
}
