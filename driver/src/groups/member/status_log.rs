//! Logs a group's leader changes, notices and persistent problems.

use std::sync::{Arc, Mutex};

use mosaik_proto::{
    groups::{Blocked, Notice, Status},
    ids::GroupId,
    limits,
    time::Instant,
};
use mosaik_storage::internal::Background;

use super::{problem::Problem, view::Published};
use crate::{
    groups::{config::GroupConfig, control::command_line},
    shared::{Shared, control_demand::ControlDemand},
    sync::watch::{Watched, lock},
    telemetry::id_names::HeldTitle,
};

/// Logs the state of one group. Problems are logged after [`limits::PROBLEM_GRACE`].
pub(crate) struct StatusLog {
    id: GroupId,
    title: String,
    /// Gives the title to the parts of the member that know only its id.
    _held_title: HeldTitle,
    control: Arc<Watched<ControlDemand>>,
    published: Arc<Published>,
    background: Background,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The current problem and the time to log it, unless it has been logged.
    pending: Option<(Problem, Instant)>,
    logged: Option<Problem>,
    timer_armed: bool,
    mismatch_logged: bool,
    seed_wait: SeedWait,
}

/// The first hosts of a new network always wait for the last one, so that is no warning at first.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum SeedWait {
    #[default]
    NotBegun,
    Expected,
    /// It has lasted for [`limits::SEED_GRACE`].
    Overdue,
}

impl StatusLog {
    pub(crate) fn new(settings: &GroupConfig, published: Arc<Published>, shared: &Shared) -> Self {
        Self {
            id: settings.id,
            title: settings.title(),
            _held_title: HeldTitle::new(settings.id, settings.title()),
            control: Arc::clone(&shared.control),
            published,
            background: shared.background.clone(),
            state: Mutex::default(),
        }
    }

    pub(crate) fn on_notice(&self, notice: &Notice) {
        let group = &self.title;
        if matches!(
            notice,
            Notice::WritesDiscarded { .. }
                | Notice::Stopped(_)
                | Notice::Recovered { .. }
                | Notice::HandoverFailed
        ) {
            tracing::error!(%group, "{notice}");
        } else if matches!(notice, Notice::Deleted(_)) {
            tracing::info!(%group, "{notice}");
        } else {
            tracing::warn!(%group, "{notice}");
        }
    }

    /// Logs the first member with incompatible types. Bonds with it are retried.
    pub(crate) fn on_mismatch(&self, why: &str) {
        if !std::mem::replace(&mut lock(&self.state).mismatch_logged, true) {
            tracing::error!(group = %self.title, "{why}");
        }
    }

    /// Logs the differences between a new status and the one that is still published to handles.
    pub(crate) fn on_status(self: &Arc<Self>, status: &Status) {
        let (group, before) =
            (&self.title, self.published.view.read(|view| Arc::clone(&view.status)));
        if let Some(leader) = status.leader
            && (before.leader, before.term) != (status.leader, status.term)
        {
            tracing::info!(%group, %leader, term = status.term.0, "leader elected");
        }
        let state = &mut *lock(&self.state);
        if status.online && !before.online {
            if state.logged.take_if(|logged| logged.is_lost_quorum()).is_some() {
                tracing::info!(%group, "quorum restored");
            }
            tracing::info!(%group, "group is online");
        }
        let problem = Problem::of(status);
        if problem.as_ref().is_some_and(Problem::is_blocking) {
            self.control.change_if(|control| !std::mem::replace(&mut control.is_wanted, true));
        }
        if problem.is_none() && status.online && state.logged.take().is_some() {
            tracing::info!(%group, "group is healthy: all voters are reachable");
        }
        // A problem that turns into another keeps its deadline, so that flapping cannot hide it.
        let due = state.pending.take().map(|(_, due)| due);
        if let Some(problem) = problem.filter(|problem| state.logged.as_ref() != Some(problem)) {
            let due = due.unwrap_or_else(|| self.background.now() + limits::PROBLEM_GRACE);
            state.pending = Some((problem, due));
            self.arm(state);
        }
    }

    fn arm(self: &Arc<Self>, state: &mut State) {
        if let Some((_, due)) = state.pending
            && !std::mem::replace(&mut state.timer_armed, true)
        {
            self.call_at(due, move |this| this.on_timer(due));
        }
    }

    /// Sets a timer, which ends with the member.
    fn call_at(self: &Arc<Self>, due: Instant, call: impl FnOnce(&Arc<Self>) + Send + 'static) {
        let (this, published) = (Arc::clone(self), Arc::clone(&self.published));
        let closed = async move { published.view.until(|view| view.closed.then_some(())).await };
        self.background.call_at(due, closed, move || call(&this));
    }

    fn on_timer(self: &Arc<Self>, now: Instant) {
        let state = &mut *lock(&self.state);
        state.timer_armed = false;
        let Some((problem, _)) = state.pending.take_if(|(_, due)| *due <= now) else {
            return self.arm(state);
        };
        if problem.is_wait_for_seeds() && state.seed_wait == SeedWait::NotBegun {
            state.seed_wait = SeedWait::Expected;
            self.call_at(now + limits::SEED_GRACE, |this| this.on_seeds_overdue());
        }
        self.log(&problem, state.seed_wait);
        state.logged = Some(problem);
    }

    fn on_seeds_overdue(&self) {
        let current = self.published.view.read(|view| Problem::of(&view.status));
        let state = &mut *lock(&self.state);
        state.seed_wait = SeedWait::Overdue;
        if let Some(problem) = current.filter(Problem::is_wait_for_seeds) {
            self.log(&problem, state.seed_wait);
        }
    }

    fn log(&self, problem: &Problem, seed_wait: SeedWait) {
        let group = &self.title;
        let mut text = problem.to_string();
        if let Some(dir) = self.control.read(|control| control.dir.clone()) {
            text = command_line::complete(&text, &dir, self.id);
        }
        if matches!(problem, Problem::Blocked(Blocked::Stopped(_) | Blocked::OtherCluster { .. })) {
            tracing::error!(%group, "{text}");
        } else if problem.is_wait_for_seeds() && seed_wait == SeedWait::Expected {
            tracing::info!(%group, "{text}");
        } else {
            tracing::warn!(%group, "{text}");
        }
    }
}
