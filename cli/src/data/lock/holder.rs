//! The work of `mosaik lock` while its command runs: it renews the lease, and tells the supervisor of the
//! lease and of signals.

use std::{
    convert::Infallible,
    ffi::OsString,
    io, mem,
    os::{
        fd::AsRawFd as _,
        unix::{
            net::UnixStream,
            process::{CommandExt as _, ExitStatusExt as _},
        },
    },
    process::{Command, ExitStatus},
    thread,
    time::Duration,
};

use mosaik::{driver::runtime::host_uptime, json::remote::Lease};
use rustix::{
    io::{FdFlags, fcntl_setfd},
    process::{Signal, WaitOptions, wait},
};
use tokio::time::sleep;

use super::{
    channel::Channel,
    processes,
    rules::{self, Exit, Instruction, Report, Scope},
    sentinel::Sentinel,
    signals::{PASSED_ON, Signals},
};
use crate::process::{Fallible, disposition, has_terminal};

/// How long a signal waits before it is passed on. `timeout` and systemd signal this process first, and
/// then all others.
const GROUP_SIGNAL_DELAY: Duration = Duration::from_millis(100);
/// The interval at which a sentinel that was killed on its own is replaced.
const SENTINEL_CHECK: Duration = Duration::from_millis(250);
/// The pause between two rounds of SIGKILL.
const KILL_INTERVAL: Duration = Duration::from_millis(10);
/// The exit code of a Rust program after a panic.
const PANICKED: i32 = 101;

pub(super) struct Holder<'a> {
    pub(super) lease: &'a Lease,
    pub(super) ttl: Duration,
}

impl Holder<'_> {
    /// Runs the command with these variables. Returns once the lock may be released.
    pub(super) async fn run(
        &self,
        command: &[OsString],
        variables: impl IntoIterator<Item = (&str, String)>,
        signals: &mut Signals,
    ) -> Fallible<Exit> {
        // If SIGCHLD were ignored, the exit status of children would be discarded.
        disposition::reset(Signal::CHILD);
        processes::adopt_orphans();
        let sentinel = Sentinel::start();
        let (socket, inherited) = UnixStream::pair()?;
        let channel = Channel::new(socket)?;
        let mut supervisor = self.supervisor(&inherited)?;
        supervisor.args(command).envs(variables);
        let arrivals = signals.arrivals();
        #[allow(unsafe_code, reason = "the standard library cannot prepare a child's signals")]
        // SAFETY: the closure only reads atomics and makes system calls.
        unsafe {
            supervisor.pre_exec(move || {
                arrivals.restore_default_actions();
                Ok(())
            });
        }
        let mut supervisor = supervisor.spawn()?;
        drop(inherited);
        let exit = tokio::select! {
            biased;
            exit = relay(&channel, signals, sentinel) => exit,
            never = self.keep_lease(&channel) => match never {},
        };
        let status = supervisor.wait()?;
        exit.map_or_else(|| exit_without_report(status), Ok)
    }

    fn supervisor(&self, socket: &UnixStream) -> io::Result<Command> {
        fcntl_setfd(socket, FdFlags::empty())?;
        // An upgrade may have replaced the file during the wait for the lock.
        let program = if cfg!(target_os = "linux") {
            "/proc/self/exe".into()
        } else {
            std::env::current_exe()?
        };
        let mut supervisor = Command::new(program);
        // With another name, it survives `pkill -f 'mosaik lock'`, and can stop the command.
        supervisor
            .arg0("supervisor")
            .args(["lock-supervisor", &socket.as_raw_fd().to_string()])
            .args([self.ttl, self.end_of_lease()].map(|time| time.as_millis().to_string()))
            .arg("--");
        Ok(supervisor)
    }

    async fn keep_lease(&self, channel: &Channel) -> Infallible {
        let send_deadline = || channel.send(&Instruction::Until(self.end_of_lease()));
        let deadlines = async {
            loop {
                sleep(rules::period(self.ttl)).await;
                send_deadline();
            }
        };
        let error = tokio::select! {
            error = self.lease.keep() => error,
            never = deadlines => return never,
        };
        send_deadline();
        channel.send(&Instruction::Stop);
        errln!("mosaik: stopping the command: {}", error.message());
        std::future::pending().await
    }

    /// The clock is read first, so that a pause in between makes the result earlier.
    fn end_of_lease(&self) -> Duration {
        host_uptime() + self.lease.remaining()
    }
}

/// Passes signals on until the supervisor has finished. Returns `None` if it has ended without a report.
async fn relay(channel: &Channel, signals: &mut Signals, mut sentinel: Sentinel) -> Option<Exit> {
    let had_terminal = has_terminal();
    loop {
        let report = tokio::select! {
            report = channel.receive() => Some(report?),
            _ = signals.arrival() => None,
            () = sleep(SENTINEL_CHECK) => None,
        };
        if let Some(Report::Finished(exit)) = report {
            sentinel.stop().await;
            return Some(exit);
        }
        if signals.pending().is_some() || sentinel.has_ended() {
            sleep(GROUP_SIGNAL_DELAY).await;
            // In this order, each signal has a sentinel that was there when it arrived.
            let previous = mem::replace(&mut sentinel, Sentinel::start());
            let arrived = signals.take();
            let group_signal = previous.stop().await;
            for number in arrived.into_iter().map(Signal::as_raw) {
                let scope = if group_signal == Some(number) {
                    Scope::Group
                } else {
                    rules::scope_of(number, had_terminal && !has_terminal())
                };
                channel.send(&Instruction::Signal { number, scope });
            }
        }
        match report {
            Some(Report::CommandEnded) => channel.send(&Instruction::NoMoreSignals),
            Some(Report::WaitingFor(ids)) => {
                errln!("mosaik: the lock is kept until these processes of the command end: {ids}");
            }
            Some(Report::Finished(_)) | None => {}
        }
    }
}

/// Handles a supervisor that could not start the command, or was killed.
fn exit_without_report(status: ExitStatus) -> Fallible<Exit> {
    if let Some(code) = status.code().filter(|code| *code != PANICKED) {
        return Ok(Exit::Code(u8::try_from(code).unwrap_or(u8::MAX)));
    }
    // These end the supervisor only before it has started the command.
    let mut passed_on = PASSED_ON.into_iter().map(Signal::as_raw);
    if let Some(number) = passed_on.find(|number| status.signal() == Some(*number)) {
        return Ok(Exit::Signal(number));
    }
    kill_orphans();
    Err(super::stopped("its supervisor was killed").into())
}

fn kill_orphans() {
    loop {
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
        let orphans = processes::descendants(|_| false);
        if orphans.is_empty() {
            return;
        }
        for orphan in orphans {
            processes::send(orphan.id, Signal::KILL);
        }
        thread::sleep(KILL_INTERVAL);
    }
}
