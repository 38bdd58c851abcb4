//! The command and its descendants.
//!
//! They are found by their parents. A process group would not do: `timeout` and shells with job control
//! start groups of their own, and a command outside the caller's group cannot use the terminal.

use std::{collections::BTreeSet, process::Child, time::Instant};

use rustix::process::{Signal, WaitOptions, wait};

use super::{
    processes::{self, Process, group_of},
    rules::{self, Exit, Scope},
};

/// Without a subreaper, the pause between two searches is this many times as long as a search.
const SEARCH_PAUSE_FACTOR: u32 = 50;

pub(super) struct ProcessTree {
    /// `None` once the command has ended.
    command: Option<i32>,
    /// The process group of `mosaik lock`, in which the command starts.
    group: i32,
    /// The result of the last search, parents first.
    processes: Vec<Process>,
    /// The processes that have got a request to stop which they do not ignore.
    signalled: BTreeSet<i32>,
    /// When to search next, on a system that does not let this process adopt orphans.
    next_search: Option<Instant>,
    has_children: bool,
}

impl ProcessTree {
    /// Must be called while this process is in the group of `mosaik lock`.
    pub(super) fn new(command: &Child, adopts_orphans: bool) -> Self {
        Self {
            command: Some(command.id().cast_signed()),
            group: group_of(0),
            processes: Vec::new(),
            signalled: BTreeSet::new(),
            next_search: (!adopts_orphans).then(Instant::now),
            has_children: true,
        }
    }

    /// Reaps the children that have ended. Returns the exit status of the command if it is one of them.
    pub(super) fn reap(&mut self) -> Option<Exit> {
        let mut exit = None;
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((child, status))) if Some(child.as_raw_nonzero().get()) == self.command => {
                    self.command = None;
                    let code = status.exit_status().and_then(|code| u8::try_from(code).ok());
                    exit = code.map(Exit::Code);
                    exit = exit.or_else(|| status.terminating_signal().map(Exit::Signal));
                }
                Ok(Some(_)) => {}
                other => {
                    self.has_children = other.is_ok();
                    return exit;
                }
            }
        }
    }

    /// Without a subreaper, records descendants regularly, because an orphan cannot be traced to the command.
    pub(super) fn track(&mut self) {
        let begun = Instant::now();
        if self.next_search.is_some_and(|time| time <= begun) {
            self.search();
            self.next_search = Some(begun + begun.elapsed() * SEARCH_PAUSE_FACTOR);
        }
    }

    /// Returns true if all processes have ended. Call [`reap`](Self::reap) first.
    pub(super) fn is_gone(&mut self) -> bool {
        !self.has_children && self.search().is_empty()
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = i32> {
        self.processes.iter().map(|process| process.id)
    }

    /// Sends a signal to the processes of its scope, or to all that are left once the command has ended.
    /// Skips those that have received it with the group.
    pub(super) fn pass_on(&mut self, signal: Signal, scope: Scope) {
        let is_request = rules::is_request_to_stop(signal.as_raw());
        self.search();
        let needs_signal = |group| scope != Scope::Group || group != self.group;
        // The search finds nothing without a `/proc` of this namespace.
        let mut recipients = Vec::from_iter(self.command.filter(|id| needs_signal(group_of(*id))));
        for process in &self.processes {
            let is_in_scope = scope != Scope::Command && process.group == self.group;
            let is_target = is_in_scope || self.command.is_none();
            if is_target && Some(process.id) != self.command && needs_signal(process.group) {
                recipients.push(process.id);
            }
            let is_effective = signal == Signal::TERM || !process.may_ignore(signal);
            if is_request && is_target && is_effective {
                self.signalled.insert(process.id);
            }
        }
        send(&recipients, signal);
    }

    /// Sends SIGTERM to each orphan that has had no request to stop, and to its descendants. The children
    /// of a process that is already stopping are spared, because they may be part of its cleanup.
    pub(super) fn terminate_orphans(&mut self) {
        let ids: BTreeSet<_> = self.search().iter().map(|process| process.id).collect();
        let mut recipients = Vec::new();
        for process in &self.processes {
            let is_orphan = !ids.contains(&process.parent);
            if (is_orphan || recipients.contains(&process.parent))
                && self.signalled.insert(process.id)
            {
                recipients.push(process.id);
            }
        }
        send(&recipients, Signal::TERM);
    }

    pub(super) fn send_to_all(&mut self, signal: Signal) {
        self.search();
        let others = self.ids().filter(|id| Some(*id) != self.command);
        send(&Vec::from_iter(self.command.into_iter().chain(others)), signal);
    }

    fn search(&mut self) -> &[Process] {
        let known: BTreeSet<_> = self.processes.iter().map(|it| (it.id, &it.start_time)).collect();
        // Process 1 of a container may never collect an orphan.
        let is_known = |it: &Process| !it.is_zombie && known.contains(&(it.id, &it.start_time));
        self.processes = processes::descendants(is_known);
        let ids: BTreeSet<_> = self.ids().collect();
        self.signalled.retain(|id| ids.contains(id));
        &self.processes
    }
}

/// Parents must come first, so that a script cannot start its next step.
fn send(recipients: &[i32], signal: Signal) {
    for id in recipients {
        processes::send(*id, signal);
        // A suspended process would not act on the request.
        if rules::is_request_to_stop(signal.as_raw()) {
            processes::send(*id, Signal::CONT);
        }
    }
}
