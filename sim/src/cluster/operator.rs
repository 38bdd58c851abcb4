//! The single steps of an operator, who trusts only the answers of the product.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_driver::groups::control::{Condition, GroupState};
use mosaik_operator::internal::{Failure, Goal, format::title};
use mosaik_proto::{PeerId, rng::Rng, time::Instant};

use super::{
    clean_stop::CleanStop,
    command::{Command, Output, Route, TIMEOUT},
    deployment::{Deployment, Flow},
    journal::Event,
    ledger::{Moment, Rule, Violation},
    shared::lock,
    workload::State,
};
use crate::{clock::millis, net::HostId};

/// The time that a step may take once no incident is left. It covers `dead_voter_timeout`.
const PATIENCE: Duration = Duration::from_secs(75);
/// The time of failures after which the operator enlarges small volumes.
const ENLARGE_AFTER: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_secs(1);
const INTERRUPTED: &str = "the command was interrupted";

/// The output of a task, which holds a reference until it ends.
type Slot<T> = Arc<Mutex<Option<T>>>;

pub(super) struct Operator<'a> {
    pub(super) deployment: &'a mut Deployment,
    pub(super) rng: Rng,
    /// The host from which the operator runs the commands that can be remote.
    pub(super) administrator: Option<HostId>,
}

/// The attempts at one step.
pub(super) struct Attempts {
    since: Instant,
    /// The message of the last failure, which the journal has.
    last: String,
}

impl<'a> Operator<'a> {
    pub(super) const fn new(deployment: &'a mut Deployment, rng: Rng) -> Self {
        Self { deployment, rng, administrator: None }
    }

    pub(super) fn choose<T: Copy>(&mut self, options: &[T]) -> Option<T> {
        options.get(self.rng.below(options.len().max(1) as u64) as usize).copied()
    }

    pub(super) fn pause_up_to(&mut self, longest: Duration) -> Flow {
        let time = millis(&mut self.rng, 1, longest.as_millis() as u64);
        self.deployment.run_for(time)
    }

    pub(super) fn start(&mut self, host: HostId) {
        self.deployment.record(Event::Note(format!("start {host}")));
        let now = self.deployment.now();
        self.deployment.hosts.start_at(host, now);
    }

    /// Stops processes, and waits until they have exited.
    pub(super) fn stop(&mut self, hosts: &[HostId]) -> Flow {
        let deployment = &mut *self.deployment;
        for host in hosts {
            deployment.record(Event::Note(format!("stop {host}")));
            deployment.hosts.stop(&mut deployment.world, *host);
        }
        let has_exited =
            |deployment: &Deployment| hosts.iter().all(|host| !deployment.world.is_running(*host));
        let in_time = deployment.run_until(deployment.now() + PATIENCE, has_exited)?;
        assert!(in_time, "the supervisor kills a process that does not exit");
        Ok(())
    }

    /// Stops a process in a procedure that leaves it the rest of the cluster for its last work.
    pub(super) fn stop_cleanly(&mut self, host: HostId) -> Flow {
        let clean_stop = CleanStop::expect(self.deployment, host);
        self.stop(&[host])?;
        clean_stop.check(self.deployment)
    }

    pub(super) fn destroy(&mut self, host: HostId) {
        self.deployment.record(Event::Note(format!("{host} is gone")));
        self.deployment.shared.lock().ledger.disruptions += 1;
        self.deployment.hosts.destroy(&mut self.deployment.world, host);
    }

    /// Waits until the process of a host has started its node.
    pub(super) fn wait_until_up(&mut self, host: HostId) -> Flow {
        let mut attempts = self.attempts();
        loop {
            let limit = self.deployment.now() + RETRY_DELAY;
            if self.deployment.run_until(limit, |deployment| deployment.hosts.is_up(host))? {
                // The program opens its collections next.
                return self.deployment.run_for(Duration::from_millis(1));
            }
            let why = self.deployment.hosts.last_error(host);
            let why = why.unwrap_or_else(|| "no node is running yet".into());
            self.retry(&mut attempts, host, "the start", &Failure::Aborted(why))?;
        }
    }

    /// Waits until the readiness probe of a host passes.
    pub(super) fn wait_until_ready(&mut self, host: HostId) -> Flow {
        let mut attempts = self.attempts();
        loop {
            self.wait_until_up(host)?;
            let Some(network) = self.deployment.hosts.network(host) else { continue };
            let Err(why) = network.readiness() else { return Ok(()) };
            drop(network);
            self.retry(&mut attempts, host, "`/ready`", &Failure::Aborted(why.to_string()))?;
        }
    }

    /// Waits until the groups of a server are redundant, or online if there are too few servers for
    /// that. Returns the moment at which the successful check began.
    pub(super) fn wait_until_redundant(&mut self, host: HostId) -> Flow<Moment> {
        self.wait_until(host, self.best_goal())
    }

    /// Returns the first of these servers whose groups are redundant. One that already has a
    /// collection which a deployment adds is not, until enough others have it too. If none is, returns
    /// one that only has to open such collections.
    pub(super) fn wait_for_any_redundant(&mut self, hosts: &[HostId]) -> Flow<HostId> {
        let command = Command::Groups(Some(self.best_goal()));
        let mut attempts = self.attempts();
        loop {
            let mut failures = Vec::new();
            for host in hosts {
                self.wait_until_up(*host)?;
                match self.run(*host, &command)? {
                    // The program on this host is still the one without collections.
                    Err(failure) if failure.to_string().contains("no group") => return Ok(*host),
                    Err(failure) => failures.push(failure),
                    Ok(_) => return Ok(*host),
                }
            }
            let mut failed = hosts.iter().zip(&failures);
            if let Some((host, _)) =
                failed.find(|(host, why)| self.is_remedied_by_restart(**host, why))
            {
                return Ok(*host);
            }
            self.retry(&mut attempts, hosts[0], &command, &failures[0])?;
        }
    }

    /// Returns true if a check names only closed groups that the next process of the host opens.
    fn is_remedied_by_restart(&self, host: HostId, failure: &Failure) -> bool {
        let Failure::TimedOut { groups, late } = failure else { return false };
        let deployment = &*self.deployment;
        let is_added = |group: &GroupState| {
            let mut added = deployment.workloads_in(&[State::Open]);
            added.retain(|number| !deployment.hosts.has_opened(host, *number));
            let mut names = added.iter().filter_map(|number| deployment.workloads[*number].group());
            group.condition == Condition::Closed
                && names.any(|it| group.name.as_deref() == Some(it))
        };
        let mut late = late_groups(groups, late).peekable();
        late.peek().is_some() && late.all(is_added)
    }

    fn best_goal(&self) -> Goal {
        if self.deployment.members.servers.len() < 3 { Goal::Online } else { Goal::Redundant }
    }

    pub(super) fn wait_until(&mut self, host: HostId, goal: Goal) -> Flow<Moment> {
        self.insist(host, &Command::Groups(Some(goal)))
    }

    /// Repeats a command on a running node until it succeeds, or has no group to act on. Returns the
    /// moment at which the last attempt began.
    pub(super) fn insist(&mut self, host: HostId, command: &Command) -> Flow<Moment> {
        let mut attempts = self.attempts();
        loop {
            self.wait_until_up(host)?;
            let begun = self.deployment.moment();
            match self.run(host, command)? {
                Err(failure) if !self.has_nothing_to_do(&failure) => {
                    self.retry(&mut attempts, host, command, &failure)?;
                }
                _ => return Ok(begun),
            }
        }
    }

    /// Runs a command once, as soon as the host has power.
    pub(super) fn run(&mut self, host: HostId, command: &Command) -> Flow<Output> {
        if let Some(administrator) = self.administrator.filter(|_| command.can_be_remote()) {
            self.wait_until_up(administrator)?;
            let Some(server) = self.deployment.hosts.network(host) else {
                return Ok(Err("the node is not running".into()));
            };
            let node = Some(server.local().id());
            drop(server);
            return Ok(self.run_from(administrator, node, command, TIMEOUT)?.0);
        }
        let limit = self.limit();
        let deployment = &mut *self.deployment;
        deployment.run_until(limit, |deployment| deployment.hosts.has_power(host))?;
        let process = command.clone().run(deployment.world.host(host), Rng::new(self.rng.bytes()));
        let (process, output) = with_slot(process);
        deployment.world.spawn_on(host, process);
        let output = self.wait_for(host, command, limit, &output)?;
        Ok(output.unwrap_or_else(|| Err(INTERRUPTED.into())))
    }

    /// Runs a remote command once, with the node of `host`. See [`Command::run_remotely`].
    pub(super) fn run_from(
        &mut self,
        host: HostId,
        node: Option<PeerId>,
        command: &Command,
        timeout: Duration,
    ) -> Flow<(Output, Option<PeerId>)> {
        let interrupted = || (Err(INTERRUPTED.into()), node);
        let Some(network) = self.deployment.hosts.network(host) else { return Ok(interrupted()) };
        let machine = self.deployment.world.host(host);
        let route = Route { network, node, timeout };
        let task = command.clone().run_remotely(machine.clone(), Rng::new(self.rng.bytes()), route);
        let (task, output) = with_slot(task);
        machine.spawn(task);
        Ok(self.wait_for(host, command, self.limit(), &output)?.unwrap_or_else(interrupted))
    }

    /// Returns the time by which a command that starts now has ended.
    fn limit(&self) -> Instant {
        self.deployment.faults.calm_at().max(self.deployment.now()) + 2 * PATIENCE
    }

    /// Waits until a command has ended. Returns `None` if it was interrupted.
    fn wait_for<T>(
        &mut self,
        host: HostId,
        command: &Command,
        limit: Instant,
        output: &Slot<T>,
    ) -> Flow<Option<T>> {
        let deployment = &mut *self.deployment;
        if !deployment.run_until(limit, |_| Arc::strong_count(output) == 1)? {
            let what = format!("{command} ignores its timeout");
            deployment.raise(Violation::new(Rule::Progress, deployment.now(), what).on(host))?;
        }
        Ok(lock(output).take())
    }

    pub(super) fn attempts(&self) -> Attempts {
        Attempts { since: self.deployment.now(), last: String::new() }
    }

    /// Pauses after a failed step, or reports that it has failed for too long.
    pub(super) fn retry(
        &mut self,
        attempts: &mut Attempts,
        host: HostId,
        step: impl std::fmt::Display,
        failure: &Failure,
    ) -> Flow {
        let deployment = &mut *self.deployment;
        let now = deployment.now();
        let message = format!("{step} fails: {}", describe(failure));
        deployment.reopen_deleted();
        if message != attempts.last {
            deployment.record(Event::Note(format!("{host}: {message}")));
            attempts.last.clone_from(&message);
        }
        if now > attempts.since + ENLARGE_AFTER
            && deployment.faults.enlarge_volumes(&deployment.world)
        {
            deployment.record(Event::Note("the volumes are enlarged".into()));
            attempts.since = now;
        }
        if now > attempts.since.max(deployment.faults.calm_at()) + PATIENCE {
            return self.give_up(host, &message);
        }
        if follow_remedy(self, failure)? {
            attempts.since = self.deployment.now();
        }
        self.deployment.run_for(RETRY_DELAY)
    }

    /// Returns true if a command failed only because the node has no group, and should have none.
    pub(super) fn has_nothing_to_do(&self, failure: &Failure) -> bool {
        let mut workloads = self.deployment.workloads.iter();
        failure.to_string().contains("no group")
            && !workloads.any(|slot| slot.state == State::Open && slot.collection.is_some())
    }

    /// Ends the run with a violation for the workload whose group the message names, if any.
    fn give_up(&self, host: HostId, message: &str) -> Flow {
        let deployment = &*self.deployment;
        let named = deployment.workloads.iter().position(|slot| {
            slot.group().is_some_and(|group| message.contains(&format!("{group:?}")))
        });
        let violation = Violation::new(Rule::Progress, deployment.now(), message);
        deployment.raise(violation.on(host).of(named))
    }
}

impl Attempts {
    pub(super) const fn have_failed(&self) -> bool {
        !self.last.is_empty()
    }
}

fn with_slot<T>(task: impl Future<Output = T>) -> (impl Future<Output = ()>, Slot<T>) {
    let output = Arc::new(Mutex::new(None));
    let slot = Arc::clone(&output);
    let task = async move {
        let output = task.await;
        *lock(&slot) = Some(output);
    };
    (task, output)
}

/// Has the running processes open workloads, one after the other in any order.
pub(super) fn open_everywhere(operator: &mut Operator<'_>, workloads: &[usize]) -> Flow {
    for workload in workloads {
        operator.deployment.set_state(*workload, State::Open);
    }
    let mut hosts = operator.deployment.members.with_outsider();
    operator.rng.shuffle(&mut hosts);
    for host in hosts {
        for workload in workloads {
            if !operator.deployment.hosts.has_opened(host, *workload) {
                operator.deployment.open(host, *workload);
            }
        }
        operator.pause_up_to(Duration::from_millis(700))?;
    }
    Ok(())
}

/// Opens the closed collections that a command has failed for. Returns true if there were any.
pub(super) fn follow_remedy(operator: &mut Operator<'_>, failure: &Failure) -> Flow<bool> {
    let mut has_acted = false;
    for title in closed_titles(failure) {
        let name = title.rsplit_once('#').map(|(name, _)| name);
        let workloads = &operator.deployment.workloads;
        let owner = workloads.iter().position(|slot| slot.group() == name);
        let is_closed =
            |number: &usize| matches!(workloads[*number].state, State::Closed | State::Deleted);
        if let Some(number) = owner.filter(is_closed) {
            open_everywhere(operator, &[number])?;
            has_acted = true;
        }
    }
    Ok(has_acted)
}

fn closed_titles(failure: &Failure) -> Vec<String> {
    match failure {
        Failure::TimedOut { groups, late } => {
            groups.iter().filter(|group| is_late_and_stored(group, late)).map(title).collect()
        }
        Failure::Problems(lines) => {
            let closed =
                lines.iter().filter_map(|line| line.split_once(": failed: the group is not open,"));
            closed.map(|(title, _)| title.to_owned()).collect()
        }
        Failure::Aborted(_) => Vec::new(),
    }
}

/// Returns true if a group is not open, and is among the `late` titles of a timeout.
fn is_late_and_stored(group: &GroupState, late: &str) -> bool {
    matches!(group.condition, Condition::Closed | Condition::Eventual)
        && late.contains(&title(group))
}

/// Returns the groups for which a wait for redundancy has timed out.
fn late_groups<'a>(
    groups: &'a [GroupState],
    late: &'a str,
) -> impl Iterator<Item = &'a GroupState> + Clone {
    groups.iter().filter(move |group| match group.condition {
        Condition::Closed | Condition::Eventual => is_late_and_stored(group, late),
        condition => condition != Condition::Redundant,
    })
}

/// Returns the message of a failure in one line, with the state of the groups that were late.
pub(super) fn describe(failure: &Failure) -> String {
    let Failure::TimedOut { groups, late } = failure else {
        return failure.to_string().replace('\n', "; ");
    };
    let late = late_groups(groups, late);
    let is_online = late.clone().all(GroupState::is_online);
    let late = late.filter(|group| is_online || !group.is_online()).map(|group| {
        let name = group.name.as_deref().unwrap_or_default();
        let why = group.blocked.as_ref().or(group.warning.as_ref());
        let why = why.map(|why| format!(" ({why})")).unwrap_or_default();
        format!("{name:?} is {:?} with {} voters{why}", group.condition, group.voters().count())
    });
    late.collect::<Vec<_>>().join("; ")
}
