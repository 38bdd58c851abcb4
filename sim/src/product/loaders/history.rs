//! What the tasks of a round have called and were told, and the rules that the content must meet.

use mosaik_collections::Error;

use super::{
    Flow,
    plan::{Habit, Write},
    unsafe_because,
};

pub(super) struct History {
    /// In call order.
    entries: Vec<Entry>,
    /// A logical clock. Many calls and results have the same virtual time.
    clock: u64,
    has_incident: bool,
}

#[derive(Debug)]
struct Entry {
    write: Write,
    habit: Habit,
    /// `None` if the runtime cannot identify tasks, so that all count as one.
    task: Option<usize>,
    called_at: u64,
    polled_at: Option<u64>,
    /// True if its future was polled and dropped while the member had no leader.
    is_given_up: bool,
    result: Option<(u64, Outcome)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Success,
    Unknown,
    /// It was committed, but the response is lost.
    Unheard,
    /// Any other error, after which the write is never applied.
    Refused,
}

impl History {
    pub(super) const fn new(has_incident: bool) -> Self {
        Self { entries: Vec::new(), clock: 0, has_incident }
    }

    /// Returns the number of the write.
    pub(super) fn on_call(&mut self, write: Write, habit: Habit, task: Option<usize>) -> usize {
        let called_at = self.tick();
        self.entries.push(Entry {
            write,
            habit,
            task,
            called_at,
            polled_at: None,
            is_given_up: false,
            result: None,
        });
        self.entries.len() - 1
    }

    pub(super) fn on_first_poll(&mut self, number: usize) {
        self.entries[number].polled_at = Some(self.tick());
    }

    pub(super) fn on_given_up(&mut self, number: usize) {
        self.entries[number].is_given_up = true;
    }

    pub(super) fn on_result<T>(&mut self, number: usize, error: Option<&Error<T>>) {
        self.entries[number].result = Some((self.tick(), Outcome::of(error)));
    }

    pub(super) const fn has_incident(&self) -> bool {
        self.has_incident
    }

    /// Checks the content of the vectors, once no write is pending.
    pub(super) fn check(&self, content: &[Vec<usize>]) -> Flow {
        let mut effects = vec![0; self.entries.len()];
        for vector in content {
            self.check_order(vector)?;
            vector.iter().for_each(|number| effects[*number] += 1);
        }
        for (entry, effects) in self.entries.iter().zip(effects) {
            entry.check_effects(effects)?;
            if effects == 0 && entry.may_leave_failure() {
                self.check_reported(entry, "task", |it| it.task == entry.task)?;
            }
            // While a future is kept, only its task has to report it (GRP-155).
            if effects == 0 && entry.habit == Habit::Drop {
                self.check_reported(entry, "handle", |it| it.write.handle == entry.write.handle)?;
            }
            self.check_cause(entry, effects)?;
        }
        Ok(())
    }

    /// Requires that writes are applied in call order.
    fn check_order(&self, vector: &[usize]) -> Flow {
        match vector.windows(2).find(|pair| pair[0] > pair[1]) {
            Some(pair) => {
                let entry = &self.entries[pair[1]];
                unsafe_because(format!("a write is applied after a later one: {entry:?}"))
            }
            None => Ok(()),
        }
    }

    /// Requires that no later write of the lost one's task or handle succeeds without a report.
    fn check_reported(&self, lost: &Entry, party: &str, is_party: impl Fn(&Entry) -> bool) -> Flow {
        let writes = || self.entries.iter().filter(|it| it.is_ordinary() && is_party(it));
        let reports = writes()
            .filter_map(|it| it.result)
            .filter(|(at, outcome)| *at > lost.called_at && *outcome == Outcome::Unknown);
        let told_at = reports.map(|(at, _)| at).chain(lost.polled_at).min().unwrap_or(u64::MAX);
        let false_success = writes().find(|it| {
            it.called_at > lost.called_at
                && matches!(it.result, Some((at, Outcome::Success)) if at < told_at)
        });
        match false_success {
            Some(entry) => unsafe_because(format!(
                "a write succeeds after an unreported failure of its {party}: {entry:?} after {lost:?}"
            )),
            None => Ok(()),
        }
    }

    /// Requires a cause if a valid write fails. A batch or a best-effort write is none (GRP-156).
    fn check_cause(&self, entry: &Entry, effects: u32) -> Flow {
        if self.has_incident || !entry.write.is_valid {
            return Ok(());
        }
        // An earlier failure changes the result of a write, but does not keep it from being applied.
        let is_cause = |other: &Entry| {
            other.called_at < entry.called_at && other.may_leave_failure() && !other.write.is_valid
        };
        let is_explained = match entry.result {
            None | Some((_, Outcome::Success)) => true,
            Some(_) => entry.is_ordinary() && self.entries.iter().any(is_cause),
        };
        if effects == 1 && is_explained {
            return Ok(());
        }
        unsafe_because(format!("a valid write fails without a cause: {entry:?}"))
    }

    const fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }
}

impl Entry {
    /// Returns true if the rules for dropped futures apply to it.
    const fn is_ordinary(&self) -> bool {
        !matches!(self.habit, Habit::Batch | Habit::BestEffort)
    }

    const fn may_leave_failure(&self) -> bool {
        matches!(self.habit, Habit::Drop | Habit::Keep)
    }

    fn check_effects(&self, effects: u32) -> Flow {
        let most = u32::from(self.write.is_valid && !self.is_given_up);
        let allowed = match self.result.map(|(_, outcome)| outcome) {
            Some(Outcome::Success) => 1..=1,
            Some(Outcome::Unheard) => most..=most,
            Some(Outcome::Unknown) | None => 0..=most,
            Some(Outcome::Refused) => 0..=0,
        };
        if allowed.contains(&effects) {
            return Ok(());
        }
        unsafe_because(format!("a write has {effects} effects: {self:?}"))
    }
}

impl Outcome {
    const fn of<T>(error: Option<&Error<T>>) -> Self {
        match error {
            None => Self::Success,
            Some(Error::Unknown(_)) => Self::Unknown,
            Some(Error::Unheard(_)) => Self::Unheard,
            Some(_) => Self::Refused,
        }
    }
}
