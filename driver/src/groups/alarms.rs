//! The moments at which a machine is asked for its upkeep.

use std::sync::Arc;

use mosaik_proto::time::Instant;

use super::{
    commands::Until,
    encoding,
    jobs::{Job, Work},
    machine::StateMachine,
    panics::guarded,
    site::Site,
    upkeep::{Here, Upkeep},
};

/// The moments at which a machine is asked, latest first. A timer that runs cannot be moved, so each of them is
/// earlier than those that were there.
#[derive(Debug, Default)]
pub(super) struct Alarms(Vec<Instant>);

impl Alarms {
    /// Asks a machine, sends what it wants, and sets the alarm. Not for machines that failed.
    pub(super) fn ask<M: StateMachine>(&mut self, machine: &mut M, site: &Site) {
        let wanted = guarded(|| machine.upkeep(&Here(site)));
        let Upkeep { commands, again } = wanted.unwrap_or_else(|why| {
            tracing::error!(group = %site.out.group, %why, "the upkeep of a state machine failed");
            Upkeep::default()
        });
        // Who may not write has no say here either.
        let may_write =
            site.shown.view.read(|view| view.status.can_vote || view.writes_without_vote);
        for command in commands.into_iter().take_while(|_| may_write) {
            // Without room the machine asks again.
            if let Ok((_, true)) = site.callers.commands.call(Until::Applied, |batch, long| {
                encoding::write(&command, batch, long, &site.callers.tracer)
            }) {
                site.out.announce();
            }
        }
        if let Some(at) = again {
            self.set(at, site);
        }
    }

    /// The alarm of this moment went off.
    pub(super) fn went_off(&mut self, at: Instant) {
        self.0.retain(|set| *set > at);
    }

    /// Notes a moment. False if the machine is asked before it anyhow.
    fn add(&mut self, at: Instant) -> bool {
        let earlier = self.0.last().is_none_or(|set| at < *set);
        if earlier {
            self.0.push(at);
        }
        earlier
    }

    fn set(&mut self, at: Instant, site: &Site) {
        if !self.add(at) {
            return;
        }
        let (jobs, shown) = (Arc::clone(&site.jobs), Arc::clone(&site.shown));
        let over = async move { shown.view.until(|view| view.closed.then_some(())).await };
        site.background.call_at(at, over, move || jobs.push(Job::Work(Work::Upkeep(at))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A distant moment has one timer, however many nearer ones come and go.
    #[test]
    fn nearer_alarms_leave_nothing_behind() {
        let (far, mut alarms) = (Instant::from_millis(1_000_000), Alarms::default());
        assert!(alarms.add(far) && !alarms.add(far));
        for near in (1..100).map(Instant::from_millis) {
            assert!(alarms.add(near) && !alarms.add(far));
            alarms.went_off(near);
            assert_eq!(alarms.0, [far]);
        }
    }
}
