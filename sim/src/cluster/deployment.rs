//! Everything that happens by itself as time passes: restarts, incidents, and the ledger's verdicts.

use std::{
    fmt::Write,
    rc::Rc,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use mosaik_proto::time::Instant;

use super::{
    environment::{Factor, Factors},
    faults::{Faults, Site},
    hosts::Hosts,
    incident::{Incident, Kind},
    journal::{Event, Journal},
    ledger::{History, Ledger, Moment, Violation},
    members::Members,
    program::{Program, boxed, plain_node},
    role::Role,
    settings::Settings,
    shared::Shared,
    workload::{Slot, State},
};
use crate::{
    executor::{UdpLimit, World},
    failure::Failure,
    net::HostId,
};

/// The interval at which the supervisor and the faults act.
pub(super) const TICK: Duration = Duration::from_millis(50);
/// The time from which [`Factor::LateUdp`] lets UDP pass.
const LATE_UDP: Duration = Duration::from_secs(30);

pub(super) type Flow<T = ()> = Result<T, Failure>;

pub(super) struct Deployment {
    pub(super) world: World,
    pub(super) shared: Shared,
    pub(super) hosts: Hosts,
    pub(super) members: Members,
    pub(super) faults: Faults,
    pub(super) factors: Factors,
    pub(super) workloads: Vec<Slot>,
    /// The program of the servers.
    pub(super) program: Program,
    pub(super) journal: Journal,
    /// True if the operator also backs up servers that are starting, retired or removed.
    pub(super) has_untimely_backups: bool,
    /// True if the servers' volumes have no room left when the final checks begin.
    pub(super) ends_with_full_volumes: bool,
    /// The violation of a workload that has just failed the run.
    pub(super) last_violation: Option<Violation>,
}

impl Deployment {
    pub(super) fn new(
        world: World,
        factors: Factors,
        servers: usize,
        workloads: Vec<Slot>,
        program: Program,
    ) -> Self {
        let mut ledger = Ledger::default();
        ledger.histories.resize_with(workloads.len(), History::default);
        let shared = Shared::new(ledger, Settings::new(&factors, servers));
        Self {
            world,
            hosts: Hosts::new(shared.clone()),
            members: Members::default(),
            faults: Faults::new(shared.clone()),
            shared,
            factors,
            workloads,
            program,
            journal: Journal::default(),
            has_untimely_backups: false,
            ends_with_full_volumes: false,
            last_violation: None,
        }
    }

    /// Adds a host whose process is not started yet.
    pub(super) fn add_host(&mut self, role: Role) -> HostId {
        let program = match role {
            Role::Server => Rc::clone(&self.program),
            Role::Client | Role::Outsider => boxed(plain_node),
        };
        let host = self.hosts.add(&mut self.world, role, program);
        // From now on the host has a simulated file system and wall clock.
        self.world.volume(host);
        self.world.block_udp(host, self.is_udp_blocked());
        if self.factors.has(Factor::ThrottledUdp) {
            self.world.limit_udp(host, Some(UdpLimit::BytesPerSecond(30_000)));
        } else if self.factors.has(Factor::CutUdp) {
            self.world.limit_udp(host, Some(UdpLimit::PacketsPerFlow(30)));
        }
        host
    }

    fn is_udp_blocked(&self) -> bool {
        let is_early = self.now() < Instant::ZERO + LATE_UDP;
        self.factors.has(Factor::BlockedUdp) || (self.factors.has(Factor::LateUdp) && is_early)
    }

    pub(super) fn publish_seeds(&mut self) {
        let mut settings = self.shared.lock().settings.clone();
        self.members.publish(&mut self.world, &self.factors, &mut settings);
        self.shared.lock().settings = settings;
    }

    pub(super) fn now(&self) -> Instant {
        self.world.now()
    }

    pub(super) fn moment(&self) -> Moment {
        let now = self.now();
        self.shared.lock().ledger.moment(now)
    }

    pub(super) fn record(&mut self, event: Event) {
        self.journal.push(self.world.now(), event);
    }

    pub(super) fn schedule(&mut self, incident: Incident) {
        self.faults.schedule(self.world.now(), incident);
    }

    /// Changes what processes open at their start. A workload that is no longer open stops at once.
    pub(super) fn set_state(&mut self, workload: usize, state: State) {
        let slot = &mut self.workloads[workload];
        if slot.state == state {
            return;
        }
        slot.state = state;
        self.record(Event::State(workload, state));
        if state != State::Open {
            self.hosts.close(workload);
        }
    }

    /// Starts a workload in a running process.
    pub(super) fn open(&self, host: HostId, workload: usize) {
        self.hosts.open(&self.world, host, workload, &self.workloads[workload]);
    }

    /// Opens a workload again where it got a handle of a collection that had been deleted, as on a
    /// member that was cut off. During a rolling restart, programs do not do that.
    pub(super) fn reopen_deleted(&self) {
        if self.journal.is_in_rollout() {
            return;
        }
        let mut errors = self.shared.lock().ledger.errors.clone();
        errors.retain(|_, error| error.contains("was deleted"));
        for (workload, host) in errors.into_keys() {
            if self.workloads[workload].state == State::Open {
                self.shared.lock().ledger.errors.remove(&(workload, host));
                self.open(host, workload);
            }
        }
    }

    /// Returns the numbers of the workloads that are in one of these states.
    pub(super) fn workloads_in(&self, states: &[State]) -> Vec<usize> {
        let numbers = 0..self.workloads.len();
        numbers.filter(|number| states.contains(&self.workloads[*number].state)).collect()
    }

    /// Tells the ledger if a restore or recovery that begins now may use a clock that has jumped.
    pub(super) fn allow_for_clocks(&self) {
        let is_jump = |event: &Event| matches!(event, Event::Incident(Kind::ClockJump { .. }, _));
        if self.journal.events().any(is_jump) {
            self.shared.lock().ledger.distrust_clock();
        }
    }

    /// Lends out the faults, with what they act on.
    pub(super) fn faults(&mut self) -> (&mut Faults, Site<'_>) {
        let site = Site { world: &mut self.world, hosts: &mut self.hosts, members: &self.members };
        (&mut self.faults, site)
    }

    pub(super) fn run_for(&mut self, time: Duration) -> Flow {
        self.run_until(self.now() + time, |_| false).map(drop)
    }

    /// Runs until `holds` returns true, and returns false if `limit` comes first.
    pub(super) fn run_until(
        &mut self,
        limit: Instant,
        mut holds: impl FnMut(&Self) -> bool,
    ) -> Flow<bool> {
        while !holds(self) {
            if self.now() >= limit {
                return Ok(false);
            }
            self.tick(limit, || false)?;
        }
        Ok(true)
    }

    /// Runs until the moment at which a task sets `flag`, or until `limit`.
    pub(super) fn run_until_set(&mut self, limit: Instant, flag: &AtomicBool) -> Flow {
        while !flag.load(Relaxed) && self.now() < limit {
            self.tick(limit, || flag.load(Relaxed))?;
        }
        Ok(())
    }

    /// Fails the run.
    pub(super) fn raise(&self, violation: Violation) -> Flow {
        Err(self.failure(violation))
    }

    pub(super) fn failure(&self, violation: Violation) -> Failure {
        let slot = violation.workload.map(|number| &self.workloads[number]);
        let mut text = format!("{:?}", violation.rule);
        if let Some(slot) = slot {
            let _ = write!(text, " of {slot}");
        }
        if let Some(host) = violation.host {
            let _ = write!(text, " on {host}");
        }
        let _ = write!(text, ": {} (at {:?})", violation.what, violation.at);
        if violation.rule.is_liveness() { Failure::Liveness(text) } else { Failure::Safety(text) }
    }

    /// Adds the environment, the workloads and the journal to a failure's message.
    pub(super) fn explain(&self, mut failure: Failure) -> Failure {
        let (Failure::Crash(text)
        | Failure::Safety(text)
        | Failure::Liveness(text)
        | Failure::Lost { what: text, .. }) = &mut failure;
        let settings: Vec<_> = self.factors.settings().iter().collect();
        let _ = write!(text, "\nsettings: {settings:?}");
        for (number, slot) in self.workloads.iter().enumerate() {
            let _ = write!(text, "\nworkload {number}: {slot}");
        }
        let _ = write!(text, "\njournal:{}", self.journal);
        failure
    }

    fn tick(&mut self, limit: Instant, is_done: impl Fn() -> bool) -> Flow {
        let (faults, mut site) = self.faults();
        for (kind, host) in faults.advance(&mut site) {
            self.record(Event::Incident(kind, host));
        }
        for event in self.hosts.supervise(&mut self.world, &self.workloads) {
            self.record(event);
        }
        let was_blocked = self.is_udp_blocked();
        self.world.run_until_done(limit.min(self.now() + TICK), is_done)?;
        if was_blocked && !self.is_udp_blocked() {
            self.record(Event::Note("UDP begins to work".into()));
            for host in self.world.hosts().collect::<Vec<_>>() {
                self.world.block_udp(host, false);
            }
        }
        let violations = std::mem::take(&mut self.shared.lock().ledger.violations);
        for violation in violations {
            self.last_violation = Some(violation.clone());
            self.raise(violation)?;
        }
        Ok(())
    }
}
