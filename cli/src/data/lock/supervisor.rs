//! The process between `mosaik lock` and its command. It has no network, and executes the
//! [rules](super::rules).

#![allow(unsafe_code, reason = "to inherit a descriptor, and to prepare the command's process")]

use std::{
    ffi::OsString,
    io,
    os::{
        fd::{FromRawFd as _, RawFd},
        unix::{net::UnixStream, process::CommandExt as _},
    },
    process::{Command, ExitCode},
    time::Duration,
};

use clap::Args;
use mosaik::driver::runtime::host_uptime;
use rustix::{
    io::{FdFlags, fcntl_setfd},
    process::{Signal, setsid},
};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{MissedTickBehavior, interval},
};

use super::{
    channel::Channel,
    process_tree::ProcessTree,
    processes,
    rules::{self, Action, Event, Instruction, Report, Supervision},
    signals::Signals,
};
use crate::{
    format,
    process::{Failure, NO_ANSWER, Outcome},
};

/// The exit codes by which shells report a command that cannot be started.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

/// The arguments of the supervisor.
#[derive(Args)]
pub(crate) struct Supervisor {
    /// The inherited socket to `mosaik lock`
    #[arg(value_parser = clap::value_parser!(RawFd).range(3..))]
    socket: RawFd,
    ttl_ms: u64,
    /// The uptime of the host at which the lease may expire
    until_ms: u64,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

impl Supervisor {
    pub(in crate::data) fn run(&self) -> Outcome {
        // SAFETY: `mosaik lock` has left this descriptor open for this process, which uses it only here.
        let socket = unsafe { UnixStream::from_raw_fd(self.socket) };
        fcntl_setfd(&socket, FdFlags::CLOEXEC)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async { self.supervise(&Channel::new(socket)?).await })
    }

    async fn supervise(&self, channel: &Channel) -> Outcome {
        // The handlers also protect this process from a service manager, which signals all processes.
        let signals = Signals::listen()?;
        let mut exits = signal(SignalKind::child())?;
        let ttl = Duration::from_millis(self.ttl_ms);
        let supervision =
            Supervision::new(host_uptime(), ttl, Duration::from_millis(self.until_ms));
        let mut supervision = supervision.ok_or_else(|| {
            Failure::new(NO_ANSWER, "the lock was lost before the command could start")
        })?;
        let mut tree = self.start(&signals)?;
        // A signal to the process group must not end or pause this process. In the same session, it
        // would change whether the group counts as orphaned, and so the effect of Ctrl-Z.
        _ = setsid();
        let mut ticks = interval(rules::period(ttl));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut is_connected = true;
        loop {
            let event = tokio::select! {
                // After a pause of this process, the instructions that are waiting may extend the deadline.
                biased;
                instruction = channel.receive(), if is_connected => {
                    is_connected = instruction.is_some();
                    Some(Event::Instruction(instruction.unwrap_or(Instruction::Stop)))
                }
                _ = exits.recv() => None,
                _ = ticks.tick() => Some(Event::Tick),
            };
            tree.track();
            let mut actions = Vec::new();
            let ended = tree.reap().map(Event::CommandEnded);
            let mut handle = |event: Option<Event>| {
                if let Some(event) = event {
                    supervision.handle(host_uptime(), event, &mut actions);
                }
                if supervision.awaits_descendants() && tree.is_gone() {
                    supervision.handle(host_uptime(), Event::AllEnded, &mut actions);
                }
            };
            if ended.is_some() {
                handle(ended);
            }
            handle(event);
            for action in actions {
                execute(action, &mut tree, channel);
                if matches!(action, Action::Finish(_)) {
                    return Ok(ExitCode::SUCCESS);
                }
            }
        }
    }

    fn start(&self, signals: &Signals) -> Result<ProcessTree, Failure> {
        let adopts_orphans = processes::adopt_orphans();
        let program = &self.command[0];
        let mut command = Command::new(program);
        command.args(&self.command[1..]);
        let arrivals = signals.arrivals();
        // SAFETY: the closure only reads atomics and makes system calls.
        unsafe {
            command.pre_exec(move || {
                // If both other processes are killed, nothing else could stop the command.
                #[cfg(target_os = "linux")]
                let _ = rustix::process::set_parent_process_death_signal(Some(Signal::KILL));
                arrivals.restore_default_actions();
                Ok(())
            });
        }
        let child = command.spawn().map_err(|error| {
            let is_missing = error.kind() == io::ErrorKind::NotFound;
            let code = if is_missing { NOT_FOUND } else { NOT_EXECUTABLE };
            Failure::new(code, format!("cannot run {}: {error}", program.display()))
        })?;
        Ok(ProcessTree::new(&child, adopts_orphans))
    }
}

fn execute(action: Action, tree: &mut ProcessTree, channel: &Channel) {
    match action {
        Action::PassOn { number, scope } => {
            if let Some(signal) = Signal::from_named_raw(number) {
                tree.pass_on(signal, scope);
            }
        }
        Action::TerminateOrphans => tree.terminate_orphans(),
        // A write to standard error could block, so `mosaik lock` prints the message.
        Action::ExplainWait => channel.send(&Report::WaitingFor(format::long_list(tree.ids()))),
        Action::TerminateAll => tree.send_to_all(Signal::TERM),
        Action::KillAll => tree.send_to_all(Signal::KILL),
        Action::AskForSignals => channel.send(&Report::CommandEnded),
        Action::Finish(exit) => channel.send(&Report::Finished(exit)),
    }
}
