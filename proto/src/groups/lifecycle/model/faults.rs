//! The successors of a state: the processes' own steps, writes, faults and an operator's slips.

use alloc::vec::Vec;

use super::{
    Violation,
    inputs::Probe,
    state::{Process, Role, Setup, State, first_lineage},
};
use crate::{
    groups::lifecycle::{Fate, Quorum},
    raft::{Beginning, Occasion},
};

/// States, each with the name and the argument of the step that leads to it.
type Successors = Vec<((&'static str, usize), State)>;

impl State {
    pub(super) fn successors(
        &self,
        setup: &Setup,
        probe: &mut Probe,
    ) -> Result<Successors, Violation> {
        let mut own = Successors::new();
        let mut external = Successors::new();
        for at in setup.all().filter(|at| self.processes[*at].is_alive()) {
            let decision = self.decision(at, setup, probe);
            let mut next = *self;
            if next.act(at, &decision.step, setup)? {
                own.push((("decide", at), next));
            }
            // One candidate at a time wins, as the others would lead in the same way.
            let is_first =
                !own.iter().any(|((name, other), _)| *name == "elect" && self.exchange(at, *other));
            if decision.may_lead && is_first && self.may_be_elected(at, setup) {
                own.push((("elect", at), self.with(|it| it.processes[at].role = Role::Leader)));
            }
            if self.processes[at].role == Role::Leader {
                let mut next = *self;
                if next.change_voters(at, Occasion::Later, setup)? {
                    own.push((("change voters", at), next));
                }
                if self.budget.writes > 0 && decision.allows_first_write() {
                    external.extend(self.write(at, setup)?.map(|next| (("write", at), next)));
                }
            }
            self.crashes(at, setup, &mut external);
            self.disturbances(at, setup, &mut external);
        }
        if self.delayed.is_some() {
            own.push((("deliver", 0), Self { delayed: None, ..*self }));
        }
        if self.is_partitioned() {
            own.push((("heal", 0), self.with(|it| it.partition(0))));
        } else if self.budget.partitions > 0 {
            let spent = self.with(|it| it.budget.partitions -= 1);
            let cuts = 1..1 << (setup.processes.len() - 1);
            external
                .extend(cuts.map(|cut| (("partition", cut), spent.with(|it| it.partition(cut)))));
        }
        if own.is_empty() {
            self.check_rest(setup)?;
        }
        own.append(&mut external);
        own.iter_mut().try_for_each(|(_, next)| next.replicate(setup))?;
        Ok(own)
    }

    fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut next = *self;
        change(&mut next);
        next
    }

    fn is_partitioned(&self) -> bool {
        self.processes.iter().any(|process| process.side)
    }

    fn partition(&mut self, cut: usize) {
        // A new connection begins with a current announcement.
        self.delayed = None;
        for (at, process) in self.processes.iter_mut().enumerate() {
            process.side = process.is_alive() && cut >> at & 1 == 1;
        }
    }

    fn write(&self, at: usize, setup: &Setup) -> Result<Option<Self>, Violation> {
        let mut next = *self;
        let Some(log) = next.processes[at].log.as_mut().filter(|it| !it.split_brain.is_stopped())
        else {
            return Ok(None);
        };
        let is_first = log.writes == 0;
        log.writes |= 1 << self.budget.writes;
        log.end += 1;
        log.last_write = log.end;
        log.established |= setup.is(at, b'd') || !setup.is_cache;
        if log.lineage == first_lineage() {
            next.acknowledged = log.writes;
        }
        next.budget.writes -= 1;
        if is_first {
            self.check_empty_start(at, setup)?;
            let writers = self.view(at, setup).census.ready - 1;
            next.change_voters(at, Occasion::FirstCommand { writers }, setup)?;
        }
        Ok(Some(next))
    }

    /// The process ends, with or without a proof, or restarts empty on either side. A durable one
    /// that keeps its disk is the same as one that is delayed or deposed.
    fn crashes(&self, at: usize, setup: &Setup, all: &mut Successors) {
        if self.budget.crashes == 0 {
            return;
        }
        let mut becomes = |name, process| {
            let mut next = *self;
            next.budget.crashes -= 1;
            next.delayed.take_if(|(late, _)| *late == at);
            next.processes[at] = process;
            all.push(((name, at), next));
        };
        let empty = Process::default();
        let Process { replica, side, .. } = self.processes[at];
        becomes("restart", Process { replica: replica + 1, side, ..empty });
        if self.is_partitioned() {
            becomes("restart across", Process { replica: replica + 1, side: !side, ..empty });
        }
        becomes("die silently", Process { role: Role::Dead { is_proven: false }, ..empty });
        if !setup.is(at, b'd') {
            becomes("die", Process { role: Role::Dead { is_proven: true }, ..empty });
        }
    }

    fn disturbances(&self, at: usize, setup: &Setup, all: &mut Successors) {
        let process = self.processes[at];
        if self.budget.delays > 0 {
            let mut next = Self { delayed: Some((at, process)), ..*self };
            next.budget.delays -= 1;
            all.push((("delay", at), next));
        }
        if self.budget.elections > 0 && process.role == Role::Leader {
            let mut next = self.with(|it| it.budget.elections -= 1);
            next.processes[at].role = Role::Leaderless;
            all.push((("depose", at), next));
        }
        // No check applies, as for `recover` on a stopped member.
        if self.budget.recoveries > 0
            && process.role == Role::Leaderless
            && process.log.is_some_and(|log| log.writes > 0 && !setup.is(at, b'r'))
        {
            let mut next = self.with(|it| it.budget.recoveries -= 1);
            next.start(at, Some(Beginning::Recovery));
            all.push((("recover", at), next));
        }
    }

    /// Checks a healed state in which nothing happens: all work in one cluster, or an operator is
    /// needed for one of the reasons that the manual gives.
    fn check_rest(&self, setup: &Setup) -> Result<(), Violation> {
        let living = || setup.all().filter(|at| self.processes[*at].is_alive());
        let logs = || living().filter_map(|at| Some((at, self.processes[at].log?)));
        let leaders = || logs().filter(|(at, _)| self.processes[*at].role == Role::Leader);
        if leaders().filter(|(_, log)| !log.split_brain.is_stopped()).count() > 1 {
            return Err("two clusters accept writes");
        }
        if setup.is_cache
            && leaders().count() > 1
            && leaders().any(|(_, it)| !it.split_brain.is_stopped())
        {
            return Err("a cache that has lost a split brain does not rejoin");
        }
        let with_data = || logs().filter(|(at, log)| log.writes > 0 && !setup.is(*at, b'r'));
        let has_two_histories =
            with_data().any(|(_, a)| with_data().any(|(_, b)| a.lineage != b.lineage));
        if has_two_histories || living().all(|at| self.processes[at].role != Role::Leaderless) {
            return Ok(());
        }
        let has_silent_death =
            self.processes.iter().any(|it| it.role == Role::Dead { is_proven: false });
        let has_lost_disk = logs().any(|(at, log)| {
            log.membership()
                .voters
                .iter()
                .any(|voter| self.fate(at, voter, setup) == Fate::LostDisk)
        });
        let may_have_lost_writes = !setup.is_cache
            && living()
                .any(|at| matches!(self.view(at, setup).replica.quorum, Quorum::Lost { .. }));
        let is_blocked = has_silent_death || has_lost_disk || may_have_lost_writes;
        let cannot_start = living().all(|at| setup.is(at, b'r'))
            || living().any(|at| self.view(at, setup).waits.seeds);
        let is_true =
            leaders().count() == 0 && (cannot_start || is_blocked && with_data().count() > 0);
        is_true.then_some(()).ok_or("invariant 5: the group does not resume")
    }
}
