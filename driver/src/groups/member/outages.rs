//! Measures the periods in which a member has no quorum (COL-20).

use std::sync::Mutex;

use mosaik_proto::{
    collections::expiry::Outage,
    groups::{Blocked, Status},
    time::Instant,
};

use crate::sync::watch::lock;

/// The outages of one member. The state machine cannot measure them, because its upkeep may sleep
/// through one.
#[derive(Debug, Default)]
pub(crate) struct Outages(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    began: Option<Instant>,
    longest: Option<Outage>,
}

impl Outages {
    pub(crate) fn on_status(&self, status: &Status, now: Instant) {
        let state = &mut *lock(&self.0);
        if !status.online && status.blocked != Some(Blocked::Lagging) {
            state.began.get_or_insert(now);
        } else if let Some(began) = state.began.take() {
            let outage = Outage::new(began, now);
            state.longest = Some(state.longest.map_or(outage, |known| known.or_longer(outage)));
        }
    }

    /// Returns the outage that still protects entries for longest.
    pub(crate) fn longest(&self) -> Option<Outage> {
        lock(&self.0).longest
    }
}
