//! The order of events in one round of a [cluster workload](crate::workloads::cluster).

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};

use super::Round;
use crate::{
    figure::Figure,
    process::Agent,
    role::Role,
    workloads::cluster::{Load, Phase, Request},
};

/// The upper bound on the minimum length of a phase with an event.
const EVENT_WINDOW_MAX: Duration = Duration::from_secs(10);

pub(super) fn measure(round: &Round<'_>, load: Load) -> Result<Vec<Figure>> {
    let agents = Role::founders().chain([Role::JOINER]).map(|role| round.start(role, ""));
    let mut cluster = Cluster(agents.collect::<Result<_>>()?);
    cluster.ask_founders(Request::Start)?;
    cluster.ask_founders(Request::Settle)?;
    cluster.ask(Role::CALLER, Request::Prepare)?;
    cluster.ask_founders(Request::Settle)?;
    round.scratch.sync()?;
    if load.phases().is_empty() {
        return cluster.ask(Role::CALLER, Request::Saturate);
    }
    let time = round.options.time(round.case.link, round.case.workload);
    let mut figures = Vec::new();
    let mut phases = round.options.phases(load).into_iter().peekable();
    while let Some(phase) = phases.next() {
        for mut figure in cluster.measure_phase(phase, time)? {
            figure.name = format!("{phase}/{}", figure.name);
            figures.push(figure);
        }
        if phase == Phase::Steady && load.outgrows_content() && phases.peek().is_some() {
            for role in Role::founders() {
                cluster.ask(role, Request::DropHistory)?;
            }
            round.scratch.sync()?;
        }
    }
    Ok(figures)
}

/// The agent of each host.
struct Cluster(Vec<Agent>);

impl Cluster {
    /// Returns the latencies of the writes that are due during a phase.
    fn measure_phase(&mut self, phase: Phase, time: Duration) -> Result<Vec<Figure>> {
        let event = match phase {
            Phase::Steady => None,
            Phase::Backup => Some((Role::OPERATOR, Request::BackUp)),
            Phase::Compact => Some((Role::OPERATOR, Request::Compact)),
            Phase::Join => Some((Role::JOINER, Request::Start)),
        };
        self.ask(Role::CALLER, Request::BeginWrites)?;
        let Some((role, request)) = event else {
            sleep(time);
            return self.ask(Role::CALLER, Request::EndWrites);
        };
        let start = Instant::now();
        self.ask(role, request)?;
        let duration = start.elapsed();
        // The same window for all systems keeps their percentiles comparable.
        sleep((time / 4).min(EVENT_WINDOW_MAX).saturating_sub(duration));
        let mut figures = self.ask(Role::CALLER, Request::EndWrites)?;
        figures.push(Figure::new("duration", duration.as_secs_f64(), "s"));
        Ok(figures)
    }

    fn ask(&mut self, role: Role, request: Request) -> Result<Vec<Figure>> {
        self.agent(role).send(&request.to_string());
        self.response(role, request)
    }

    /// Sends a request to all founders before it waits, because they may depend on each other.
    fn ask_founders(&mut self, request: Request) -> Result<()> {
        for role in Role::founders() {
            self.agent(role).send(&request.to_string());
        }
        for role in Role::founders() {
            self.response(role, request)?;
        }
        Ok(())
    }

    fn response(&mut self, role: Role, request: Request) -> Result<Vec<Figure>> {
        let line = self.agent(role).read_line().with_context(|| format!("{role}: {request}"))?;
        line.split_whitespace().map(str::parse).collect()
    }

    fn agent(&mut self, role: Role) -> &mut Agent {
        &mut self.0[usize::from(role.host())]
    }
}
