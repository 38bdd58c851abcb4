//! The time that a long run may take.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::{Duration, Instant},
};

/// A deadline after which no step starts. A step that has started runs to its end.
#[derive(Debug)]
pub(super) struct Budget {
    /// `None` if the time is unlimited.
    deadline: Option<Instant>,
    skipped: AtomicUsize,
}

impl Budget {
    pub(super) fn new(time: Option<Duration>) -> Self {
        Self { deadline: time.map(|time| Instant::now() + time), skipped: AtomicUsize::new(0) }
    }

    /// Returns one of `count` equal shares of the remaining time.
    pub(super) fn share(&self, count: usize) -> Self {
        Self::new(self.remaining().map(|time| time / count as u32))
    }

    /// The time that is left, or `None` if it is unlimited.
    pub(super) fn remaining(&self) -> Option<Duration> {
        self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()))
    }

    pub(super) fn is_spent(&self) -> bool {
        self.remaining() == Some(Duration::ZERO)
    }

    /// Returns true if a required step may start. Otherwise the step counts as skipped.
    pub(super) fn admit(&self) -> bool {
        let is_spent = self.is_spent();
        if is_spent {
            self.skipped.fetch_add(1, Ordering::Relaxed);
        }
        !is_spent
    }

    /// The number of steps that [`Self::admit`] refused.
    pub(super) fn skipped(&self) -> usize {
        self.skipped.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_after_the_deadline_are_counted() {
        let spent = Budget::new(Some(Duration::ZERO));
        assert!(!spent.admit() && !spent.admit());
        assert_eq!(spent.skipped(), 2);
        let unlimited = Budget::new(None).share(2);
        assert!(unlimited.admit());
        assert_eq!(unlimited.skipped(), 0);
    }

    #[test]
    fn a_share_leaves_time_for_the_others() {
        let share = Budget::new(Some(Duration::from_hours(4))).share(4);
        assert!(share.admit());
        assert!(share.remaining().is_some_and(|time| time <= Duration::from_hours(1)));
    }
}
