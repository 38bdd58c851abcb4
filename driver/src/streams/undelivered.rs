//! The sinks for items that reached no consumer, and for dead letters.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use metrics::Counter;
use mosaik_proto::streams::{DeadJob, item};

use super::dead_letter::DeadLetter;
use crate::datum::Datum;

type TakeItem = dyn Fn(&[u8]) + Send + Sync;
type TakeJob = dyn Fn(DeadJob) + Send + Sync;

/// The application's callbacks for undelivered items and dead letters. A panic loses only that
/// item.
#[derive(derive_more::Debug)]
#[debug("Sinks {{ .. }}")]
pub(crate) struct Sinks {
    undelivered: Option<Box<TakeItem>>,
    dead_letters: Option<Box<TakeJob>>,
    panics: Counter,
}

impl Sinks {
    /// Creates an empty set of sinks. `panics` counts the panics of sinks that are set later.
    pub(super) const fn new(panics: Counter) -> Self {
        Self { undelivered: None, dead_letters: None, panics }
    }

    pub(super) fn set_undelivered<D: Datum>(&mut self, sink: impl Fn(D) + Send + Sync + 'static) {
        self.undelivered = Some(Box::new(move |bytes| match D::decode(bytes) {
            Ok(datum) => sink(datum),
            Err(error) => tracing::error!(
                %error, bytes = bytes.len(),
                "dropped an undelivered item instead of passing it to the sink: its type cannot \
                 decode its own encoding"
            ),
        }));
    }

    pub(super) fn set_dead_letters<D: Datum>(
        &mut self,
        sink: impl Fn(DeadLetter<D>) + Send + Sync + 'static,
    ) {
        self.dead_letters = Some(Box::new(move |job| sink(DeadLetter::new(job))));
    }

    /// Passes each item of a batch that reached no consumer to the undelivered sink.
    pub(super) fn undelivered(&self, batch: &Bytes) {
        let Some(sink) = &self.undelivered else { return };
        for bytes in item::Items::new(batch.clone()) {
            let bytes = bytes.expect("a producer's batches are whole items");
            self.guard(|| sink(&bytes));
        }
    }

    /// Passes a job to the dead-letter sink or, if there is none, to the undelivered sink.
    pub(super) fn dead_letter(&self, job: DeadJob) {
        match &self.dead_letters {
            Some(sink) => self.guard(|| sink(job)),
            None => self.undelivered(&job.data),
        }
    }

    fn guard(&self, call: impl FnOnce()) {
        if catch_unwind(AssertUnwindSafe(call)).is_err() {
            tracing::error!("the sink of undelivered items or dead letters panicked");
            self.panics.increment(1);
        }
    }
}
