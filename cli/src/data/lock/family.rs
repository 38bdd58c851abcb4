//! The command and its descendants.
//!
//! They are found by their parents. A process group would not do: `timeout` and shells with job control
//! start groups of their own, and a command outside the caller's group cannot use the terminal.

use std::{collections::BTreeSet, process::Child, time::Instant};

use rustix::process::{Signal, WaitOptions, wait};

use super::{
    processes::{self, Process, group_of},
    rules::{self, Ending},
};

/// Without adoption, the table of processes is read for at most one part in so many of the time.
const TRACKING_SHARE: u32 = 50;

pub(super) struct Family {
    /// `None` once the command has ended.
    command: Option<i32>,
    /// The process group of `mosaik lock`, in which the command starts.
    group: i32,
    /// The result of the last search, parents first.
    members: Vec<Process>,
    /// The members that have got a request to stop which they do not ignore.
    asked: BTreeSet<i32>,
    /// When to search next, on a system that does not let this process adopt orphans.
    next_search: Option<Instant>,
    has_children: bool,
}

impl Family {
    /// Must be called while this process is in the group of `mosaik lock`.
    pub(super) fn new(command: &Child, adopts_orphans: bool) -> Self {
        Self {
            command: Some(command.id().cast_signed()),
            group: group_of(0),
            members: Vec::new(),
            asked: BTreeSet::new(),
            next_search: (!adopts_orphans).then(Instant::now),
            has_children: true,
        }
    }

    /// Collects the children that have ended. Returns how the command has, if it is one of them.
    pub(super) fn reap(&mut self) -> Option<Ending> {
        let mut ending = None;
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((child, status))) if Some(child.as_raw_nonzero().get()) == self.command => {
                    self.command = None;
                    let code = status.exit_status().and_then(|code| u8::try_from(code).ok());
                    ending = code.map(Ending::Code);
                    ending = ending.or_else(|| status.terminating_signal().map(Ending::Signal));
                }
                Ok(Some(_)) => {}
                other => {
                    self.has_children = other.is_ok();
                    return ending;
                }
            }
        }
    }

    /// Notes the members while their parents live, if they could not be found afterwards.
    pub(super) fn track(&mut self) {
        let begun = Instant::now();
        if self.next_search.is_some_and(|time| time <= begun) {
            self.search();
            self.next_search = Some(begun + begun.elapsed() * TRACKING_SHARE);
        }
    }

    /// Returns true if all members have ended. Call [`reap`](Self::reap) first.
    pub(super) fn is_gone(&mut self) -> bool {
        !self.has_children && self.search().is_empty()
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = i32> {
        self.members.iter().map(|member| member.id)
    }

    /// Sends a signal to the command, or to what it has left behind, and a request to stop also to the
    /// members in its process group. Skips the members that have got the signal with the group.
    pub(super) fn pass_on(&mut self, signal: Signal, has_reached_group: bool) {
        let is_request = rules::is_request_to_stop(signal.as_raw());
        self.search();
        let lacks_it = |group| !has_reached_group || group != self.group;
        // The search finds nothing without a `/proc` of this namespace.
        let mut recipients = Vec::from_iter(self.command.filter(|id| lacks_it(group_of(*id))));
        for member in &self.members {
            let is_meant = self.command.is_none() || is_request && member.group == self.group;
            if is_meant && Some(member.id) != self.command && lacks_it(member.group) {
                recipients.push(member.id);
            }
            let is_heeded = signal == Signal::TERM || !member.may_ignore(signal);
            if is_request && is_meant && is_heeded {
                self.asked.insert(member.id);
            }
        }
        send(&recipients, signal);
    }

    /// Sends SIGTERM to each orphan that has had no request to stop, and to its descendants. A member
    /// that is stopping keeps its children, which may be part of its cleanup.
    pub(super) fn dismiss_orphans(&mut self) {
        let ids: BTreeSet<_> = self.search().iter().map(|member| member.id).collect();
        let mut recipients = Vec::new();
        for member in &self.members {
            let is_orphan = !ids.contains(&member.parent);
            if (is_orphan || recipients.contains(&member.parent)) && self.asked.insert(member.id) {
                recipients.push(member.id);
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
        let known: BTreeSet<_> = self.members.iter().map(|it| (it.id, &it.start_time)).collect();
        // Process 1 of a container may never collect an orphan.
        let is_known = |it: &Process| !it.is_zombie && known.contains(&(it.id, &it.start_time));
        self.members = processes::descendants(is_known);
        let ids: BTreeSet<_> = self.ids().collect();
        self.asked.retain(|id| ids.contains(id));
        &self.members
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
