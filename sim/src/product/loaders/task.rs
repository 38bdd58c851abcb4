//! A task that makes writes, and records their results.

use std::{
    array,
    sync::{Arc, Mutex},
};

use futures_util::{FutureExt as _, future::BoxFuture};
use mosaik_collections::{Error, Store, Version, WriteBatch, with_deadline};

use super::{
    Flow,
    history::History,
    plan::{Habit, Handle, Round, VECTORS, Write},
    unsafe_because,
};
use crate::{cluster::lock, executor::Host};

/// What the tasks of a round share.
pub(super) struct Shared {
    pub(super) host: Host,
    pub(super) round: Round,
    pub(super) history: Mutex<History>,
    store: Store,
    vectors: [mosaik_collections::Vec<u64>; VECTORS],
    names_tasks: bool,
}

/// A write that has been called.
pub(super) struct Call {
    /// Its position in the history, and the value that it adds.
    pub(super) number: usize,
    pub(super) future: BoxFuture<'static, Result<Version, Error<u64>>>,
}

#[derive(Clone)]
pub(super) struct Task {
    pub(super) shared: Arc<Shared>,
    pub(super) number: usize,
}

impl Shared {
    pub(super) fn new(host: Host, store: Store, round: Round, names_tasks: bool) -> Self {
        let vectors = array::from_fn(|vector| open(&store, &round, vector));
        let history = Mutex::new(History::new(round.incident.is_some()));
        Self { host, round, history, store, vectors, names_tasks }
    }

    /// Returns the numbers of the writes in each vector of the local replica.
    pub(super) fn content(&self) -> [Vec<usize>; VECTORS] {
        self.vectors.each_ref().map(|vector| vector.iter().map(|value| value as usize).collect())
    }

    pub(super) fn has_leader(&self) -> bool {
        self.store.admin().status().leader.is_some()
    }

    pub(super) fn check(&self) -> Flow {
        let content = self.content();
        lock(&self.history).check(&content)
    }
}

impl Task {
    pub(super) fn new(shared: &Arc<Shared>, number: usize) -> Self {
        Self { shared: Arc::clone(shared), number }
    }

    /// Requires that each handle of a healthy node works again after one report at most.
    pub(super) async fn collect_reports(self) -> Flow {
        // Writes end in call order, so none is pending after this one. A batch leaves the reports alone.
        let write = Write::plain(Handle { vector: 0, is_fresh: false });
        let mut batch = WriteBatch::new();
        let added = batch.add(|| self.call(write, Habit::Batch).future).await;
        if let Err(error) = added.and(batch.finish().await) {
            return unsafe_because(format!("a batch fails on a healthy node: {error}"));
        }
        for vector in 0..VECTORS {
            for is_fresh in [false, true] {
                let write = Write::plain(Handle { vector, is_fresh });
                if self.finish(self.call(write, Habit::Await)).await.is_err()
                    && let Err(error) = self.finish(self.call(write, Habit::Await)).await
                {
                    return unsafe_because(format!("a write fails after the report: {error}"));
                }
            }
        }
        Ok(())
    }

    pub(super) fn call(&self, write: Write, habit: Habit) -> Call {
        let Shared { round, history, store, vectors, names_tasks, .. } = &*self.shared;
        let task = names_tasks.then_some(self.number);
        let number = lock(history).on_call(write, habit, task);
        let Handle { vector, is_fresh } = write.handle;
        let send = || {
            let fresh = is_fresh.then(|| open(store, round, vector));
            let (handle, value) = (fresh.as_ref().unwrap_or(&vectors[vector]), number as u64);
            if write.is_valid { handle.push_back(value) } else { handle.insert(u64::MAX, value) }
        };
        let future = match write.deadline {
            Some(deadline) => with_deadline(deadline, send).boxed(),
            None => send().boxed(),
        };
        Call { number, future }
    }

    pub(super) async fn finish(&self, call: Call) -> Result<Version, Error<u64>> {
        lock(&self.shared.history).on_first_poll(call.number);
        let result = call.future.await;
        lock(&self.shared.history).on_result(call.number, result.as_ref().err());
        result
    }
}

fn open(store: &Store, round: &Round, vector: usize) -> mosaik_collections::Vec<u64> {
    store.vec(format!("rows-{}-{vector}", round.number).as_str())
}
