//! A child process that does not outlive its owner.

use std::{
    io,
    ops::{Deref, DerefMut},
    process::{Child, Command, ExitStatus},
};

use crate::blocking::eventually;

/// A [`Child`] that is killed on drop. Unlike [`Process`](crate::Process), it leaves the pipes to
/// the caller.
#[derive(Debug)]
pub struct ChildGuard(Child);

impl ChildGuard {
    /// Starts a process.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        let child = command.spawn();
        let explain = |error: io::Error| {
            let program = command.get_program().display();
            io::Error::new(error.kind(), format!("cannot start {program}: {error}"))
        };
        child.map(Self).map_err(explain)
    }

    /// Sends a signal, such as `INT`, `TERM`, `STOP` or `KILL`.
    #[track_caller]
    pub fn signal(&self, signal: &str) {
        let pid = self.id().to_string();
        let status = Command::new("kill").args(["-s", signal, &pid]).status().expect("kill runs");
        assert!(status.success(), "cannot send {signal} to process {pid}: {status}");
    }

    /// Returns the exit status if the process has ended.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.try_wait().expect("the child's status is readable")
    }

    /// Waits until the process has ended, without closing its standard input.
    #[track_caller]
    pub fn exited(&mut self) -> ExitStatus {
        eventually(|| self.status().ok_or("the process is still running"))
    }

    /// Kills the process if it is still running, and waits until it has ended.
    pub fn kill(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

impl Deref for ChildGuard {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for ChildGuard {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for ChildGuard {
    fn drop(&mut self) {
        self.kill();
    }
}
