//! Runs the [`GroupHost`](mosaik_group_host::GroupHost)s of a world, and their clients.

mod clients;
mod faults;
mod queries;
mod signals;

pub use self::clients::Answer;

use std::mem::take;

use mosaik_group_host::{Effect, Job, Machine as _, Member, Pace};
use mosaik_proto::{
    groups::{Input, OperatorError, Output},
    ids::{GroupId, RequestId},
    node::Event,
    raft::Lineage,
};

use super::{Fault, Task, World};
use crate::{
    disk::Disk,
    failure::Failure,
    host::{GroupApp, GroupSpec, Registers},
    net::{HostId, Process},
};

impl World {
    /// Makes a host join a group, now and after every restart. Its store survives restarts.
    pub fn add_group(&mut self, host: HostId, spec: GroupSpec) {
        let group = spec.config.id;
        let disk = Disk::new(self.rng.fork(&format!("disk {host} {group}")), spec.disk);
        let rng = self.rng.fork(&format!("machine {host} {group}"));
        self.hosts[host.0].group_host.add(spec.config.clone(), disk, rng);
        self.hosts[host.0].groups.push(spec.clone());
        if self.hosts[host.0].running.is_some() {
            self.join_group(host, spec);
        }
    }

    /// Makes a durable member keep only `bytes` of its log in memory, from its next start.
    pub fn set_memory_tail(&mut self, host: HostId, group: GroupId, bytes: u64) {
        if let Some(member) = self.hosts[host.0].group_host.member_mut(group) {
            member.memory_tail = Some(bytes);
        }
    }

    /// Returns true if every member declares the group a cache.
    pub(crate) fn is_cache(&self, group: GroupId) -> bool {
        let members = self.hosts.iter().flat_map(|host| &host.groups);
        members.filter(|it| it.config.id == group).all(|it| it.config.accepts_loss)
    }

    /// Joins all groups that are configured for a host.
    pub(super) fn join_groups(&mut self, id: HostId) {
        for spec in self.hosts[id.0].groups.clone() {
            self.join_group(id, spec);
        }
    }

    pub(super) fn join_group(&mut self, id: HostId, spec: GroupSpec) {
        let host = &mut self.hosts[id.0];
        let (process, group) = (host.process(), spec.config.id);
        let handle = host.next_handle();
        let Some(running) = &mut host.running else { return };
        if let Some(app) = running.groups.get_mut(&group) {
            app.again = app.leaving;
            return;
        }
        if running.leaving {
            return;
        }
        let rng = self.rng.fork(&format!("group {id} {group} {handle}"));
        if let Some(member) = host.group_host.member_mut(group) {
            member.pace = Pace { effort: spec.apply, ..Pace::default() };
        }
        running.groups.insert(group, GroupApp::new(spec, &rng));
        host.group_host.join(self.now, group);
        self.run_group_host(process);
        self.queue.push(self.now, Task::Clients(process, group));
        self.queue.push(self.now, Task::Status(process, group));
    }

    /// Makes a host leave its groups gracefully.
    pub fn leave_groups(&mut self, id: HostId) {
        let host = &mut self.hosts[id.0];
        let process = host.process();
        let Some(running) = &mut host.running else { return };
        let ids: Vec<_> = running.groups.keys().copied().collect();
        for group in ids {
            if let Some(app) = self.group(process, group)
                && !std::mem::replace(&mut app.leaving, true)
            {
                self.feed_group(process, group, Input::Leave);
            }
        }
    }

    /// Makes an operator's request to a group at a host; see [`group_reply`](Self::group_reply).
    pub fn ask_group(
        &mut self,
        host: HostId,
        group: GroupId,
        ask: impl FnOnce(RequestId) -> Input,
    ) -> RequestId {
        let this = &mut self.hosts[host.0];
        let request = RequestId(this.next_handle());
        let process = this.process();
        self.feed_group(process, group, ask(request));
        request
    }

    /// Returns a process's state for a group, if the process is running and is a member.
    pub(super) fn group(&mut self, process: Process, group: GroupId) -> Option<&mut GroupApp> {
        self.running(process)?.groups.get_mut(&group)
    }

    /// Returns the store and state machine of a group, if the process is running and is a member.
    fn member_mut(&mut self, process: Process, group: GroupId) -> Option<&mut Member<Registers>> {
        self.group(process, group)?;
        self.hosts[process.host.0].group_host.member_mut(group)
    }

    /// Queues an input after all events already scheduled for now, so that steps never nest.
    pub(super) fn feed_group(&mut self, process: Process, group: GroupId, input: impl Into<Input>) {
        let event = Event::Group { group, input: input.into() };
        self.queue.push(self.now, Task::Feed(process, event));
    }

    // --- what the core asks for ------------------------------------------------------------

    /// Carries out an output of a group.
    pub(super) fn execute_group(&mut self, process: Process, group: GroupId, output: Output) {
        let is_status = matches!(output, Output::Status(_));
        let mut dies = None;
        match &output {
            Output::Persist { .. } => dies = self.dies_at_write(process),
            Output::ReadFailed(read) => self.read_failed(process, group, *read),
            Output::Reply { request, result } => {
                self.on_reply(process, group, *request, result.clone());
            }
            _ => {}
        }
        if dies != Some(true) {
            let lineage = self.checkers.groups.lineage((process, group));
            self.hosts[process.host.0].group_host.output(self.now, group, lineage, output);
            self.run_group_host(process);
        }
        if is_status {
            self.check_status(process, group);
        }
        if dies.is_some() {
            self.inject(Fault::Crash(process.host));
        }
    }

    fn on_reply(
        &mut self,
        process: Process,
        group: GroupId,
        request: RequestId,
        result: Result<(), OperatorError>,
    ) {
        if result.is_ok() {
            self.queue.push(self.now, Task::Confirmed(process, group, request));
        }
        let Some(running) = self.running(process) else { return };
        running.group_replies.insert(request, result);
    }

    /// Counts a write of a process. If it is the one at which the process dies, says whether that
    /// is before the write.
    fn dies_at_write(&mut self, process: Process) -> Option<bool> {
        let trap = &mut self.hosts[process.host.0].dies_at_write;
        let (left, before) = trap.as_mut()?;
        *left = left.saturating_sub(1);
        if *left > 0 {
            return None;
        }
        let before = *before;
        *trap = None;
        Some(before)
    }

    // --- what the host has done ------------------------------------------------------------

    pub(super) fn wake_group_host(&mut self, process: Process) {
        let now = self.now;
        let Some(running) = self.running(process) else { return };
        running.group_host_armed.take_if(|at| *at <= now);
        self.run_group_host(process);
    }

    /// Handles the effects that are due, and schedules a wake-up for the next.
    pub(super) fn run_group_host(&mut self, process: Process) {
        if self.running(process).is_none() {
            return;
        }
        while let Some(effect) = self.hosts[process.host.0].group_host.poll(self.now) {
            match effect {
                Effect::Input(group, input) => self.feed_group(process, group, input),
                Effect::Node(input) => {
                    self.queue.push(self.now, Task::Feed(process, Event::Groups(input)));
                }
                Effect::Record => self.advertise(process),
                Effect::Done(group, lineage, job) => self.on_job(process, group, lineage, &job),
                Effect::Closed(group) => self.group_closed(process, group),
                Effect::Violation(what) => {
                    self.fail(Failure::safety(format_args!("{}: {what}", process.host)));
                }
            }
        }
        let Some(due) = self.hosts[process.host.0].group_host.deadline() else { return };
        let Some(running) = self.running(process) else { return };
        if running.group_host_armed.is_none_or(|armed| due < armed) {
            running.group_host_armed = Some(due);
            self.queue.push(due.max(self.now), Task::GroupHost(process));
        }
    }

    fn advertise(&mut self, process: Process) {
        // A host that is leaving has signed its leave message, which a newer entry would override.
        if self.running(process).is_some_and(|running| !running.leaving) {
            let group_host = take(&mut self.hosts[process.host.0].group_host);
            self.edit(process.host, |draft| group_host.advertise(draft));
            self.hosts[process.host.0].group_host = group_host;
        }
    }

    fn on_job(&mut self, process: Process, group: GroupId, of: Option<Lineage>, job: &Job) {
        match *job {
            Job::Apply(_) => self.check_machine(process, group, of.unwrap_or_default()),
            Job::Install { ref snapshot, .. } => {
                self.check_machine(process, group, snapshot.lineage);
            }
            Job::Outcome { first, count, outcome } => {
                for number in 0..u64::from(count) {
                    self.outcome((process, group), of, (first, number), outcome);
                }
            }
            Job::ReadReady(read) => self.read_ready(process, group, of, read),
            Job::TakeSnapshot { .. } | Job::TakeDigest(_) | Job::Barrier(_) | Job::Reset => {}
        }
    }

    /// Shows the new states of a machine to the checkers, and their results to the clients.
    fn check_machine(&mut self, process: Process, group: GroupId, of: Lineage) {
        let Some(member) = self.member_mut(process, group) else { return };
        let unseen = take(&mut member.machine.unseen);
        // A snapshot or a void batch advances the index without a command.
        if unseen.is_empty() && !member.applied.is_zero() {
            let (at, digest) = (member.applied, member.machine.digest());
            let checked = self.checkers.groups.machine(of, at, digest);
            self.check(checked);
        }
        for applied in unseen {
            let checked = self.checkers.groups.machine(of, applied.at, applied.digest);
            self.check(checked);
            if let Some(app) = self.group(process, group) {
                app.clients.applied(applied.command, applied.changed);
            }
        }
    }

    fn group_closed(&mut self, process: Process, group: GroupId) {
        let left = self.running(process).and_then(|running| running.groups.remove(&group));
        if let Some(app) = left.filter(|app| app.again) {
            self.join_group(process.host, app.spec);
        }
    }
}
