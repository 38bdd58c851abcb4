//! Has the address sources read again, and tells the core when all are done (GRP-172).

use std::sync::{Arc, Mutex, Weak};

use mosaik_proto::discovery::SearchEvent;

use super::Shared;
use crate::sync::watch::lock;

/// One reading of all sources. Each keeps a reference until it has reported its peers, so a source
/// that fails or ends holds nothing up.
#[derive(Debug)]
pub(crate) struct Reading(Weak<Shared>);

impl Drop for Reading {
    fn drop(&mut self) {
        if let Some(shared) = self.0.upgrade() {
            shared.report_search(SearchEvent::Reading(false));
        }
    }
}

/// The sources that are background tasks: one for each seed name, and the DHT.
#[derive(Debug, Default)]
pub(crate) struct SourceTasks(Mutex<Vec<Weak<Inbox>>>);

impl SourceTasks {
    pub(crate) fn register(&self) -> Arc<Inbox> {
        let inbox = Arc::default();
        lock(&self.0).push(Arc::downgrade(&inbox));
        inbox
    }

    /// Begins a reading, which each task finds when it next wakes.
    pub(crate) fn begin(&self, shared: &Arc<Shared>) -> Arc<Reading> {
        let reading = Arc::new(Reading(Arc::downgrade(shared)));
        for inbox in lock(&self.0).iter().filter_map(Weak::upgrade) {
            *lock(&inbox.0) = Some(Arc::clone(&reading));
        }
        reading
    }
}

/// The reading that a task has yet to begin.
#[derive(Debug, Default)]
pub(crate) struct Inbox(Mutex<Option<Arc<Reading>>>);

impl Inbox {
    pub(crate) fn take(&self) -> Option<Arc<Reading>> {
        lock(&self.0).take()
    }
}
