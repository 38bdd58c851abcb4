//! The parent's handle to a member process.

use std::{
    io::{BufRead, BufReader, Lines, Write},
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
};

use crate::Failure;

/// A member's child process, which is killed when this handle is dropped.
pub struct Member {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Member {
    pub fn start(
        program: &Path,
        network: &str,
        number: u8,
        founders: Option<u8>,
    ) -> Result<Self, Failure> {
        let (number, founders) = (number.to_string(), founders.map(|count| count.to_string()));
        let arguments = ["member", network, &number].into_iter().chain(founders.as_deref());
        Self::spawn(program, &Vec::from_iter(arguments))
    }

    pub fn spawn(program: &Path, arguments: &[&str]) -> Result<Self, Failure> {
        Self::run(Command::new(program).args(arguments))
    }

    pub fn run(command: &mut Command) -> Result<Self, Failure> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = child.stdout.take().ok_or("no output")?;
        Ok(Self { output: BufReader::new(output).lines(), child })
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a request to all members at once, and waits until all have succeeded.
    pub fn all(members: &mut [Self], request: &str) -> Result<(), Failure> {
        members.iter_mut().try_for_each(|member| member.send(request))?;
        members.iter_mut().try_for_each(|member| member.expect("ok"))
    }

    /// Adds to the group's sum, and checks that it was `sum` before.
    pub fn add(&mut self, by: i64, sum: &mut i64) -> Result<(), Failure> {
        *sum += by;
        self.send(&format!("add {by}"))?;
        self.expect(&sum.to_string())
    }

    pub fn ask(&mut self, request: &str) -> Result<String, Failure> {
        self.send(request)?;
        self.receive()
    }

    /// Shuts the member down gracefully.
    pub fn stop(mut self) -> Result<(), Failure> {
        drop(self.child.stdin.take());
        let status = self.child.wait()?;
        if status.success() { Ok(()) } else { Err(format!("a member failed: {status}").into()) }
    }

    pub fn send(&mut self, request: &str) -> Result<(), Failure> {
        Ok(writeln!(self.child.stdin.as_mut().ok_or("no input")?, "{request}")?)
    }

    fn receive(&mut self) -> Result<String, Failure> {
        Ok(self.output.next().ok_or("a member exited")??)
    }

    pub fn expect(&mut self, expected: &str) -> Result<(), Failure> {
        match self.receive()? {
            response if response == expected => Ok(()),
            response => Err(format!("expected {expected:?}, got {response:?}").into()),
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
