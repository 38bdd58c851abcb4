//! What an operator does to the queue of orders: it clears dead letters, pauses, replaces and purges.

use std::time::Duration;

use mosaik_collections::{JobFailure, JobInfo, JobState, NewJob};
use mosaik_proto::rng::Rng;

use super::{CUSTOMERS, Order, Shop};
use crate::{Outcome, Rule, cluster::lock, product::home::outcome};

impl Shop {
    pub(super) async fn steer(&self, rng: &mut Rng) {
        if self.jobs.is_paused() {
            // The process that paused the queue may have ended.
            let _ = self.jobs.resume().await;
        }
        match rng.below(6) {
            0 => self.pause().await,
            1 => self.replace().await,
            2 => self.purge().await,
            _ => self.remove_dead_letters().await,
        }
    }

    async fn pause(&self) {
        if self.jobs.pause().await.is_ok() {
            self.node.sleep_up_to(Duration::from_secs(2)).await;
        }
        let _ = self.jobs.resume().await;
    }

    /// Pushes a delayed order, and replaces it with another.
    async fn replace(&self) {
        let first = self.node.begin_write();
        let key = first.id();
        // An order key of its own, so that it delays no other job.
        let job = |id| {
            NewJob::new(Order { id, customer: CUSTOMERS + key, padding: String::new() }).once(key)
        };
        let result = self.jobs.push(job(key).after(Duration::from_secs(20))).await;
        first.finish(outcome(&self.node, &result));
        let Ok(replaced) = result else { return };

        // The first order may have run by now, so its removal is never certain.
        let removal = self.node.begin_removal(key);
        let second = self.node.begin_write();
        let result = self.jobs.replace(job(second.id())).await;
        second.finish(outcome(&self.node, &result));
        removal.finish(if result.is_ok() {
            Outcome::Unknown
        } else {
            outcome(&self.node, &result)
        });
        let is_listed = self.jobs.jobs(None, None, usize::MAX).iter().any(|job| job.id == replaced);
        if result.is_ok() && is_listed {
            self.node
                .fail(Rule::Durability, format_args!("order {key} has outlived its replacement"));
        }
    }

    /// Fills and purges a queue that has no workers.
    async fn purge(&self) {
        let Ok(drafts) = self.store.queue::<u8>("drafts").await else { return };
        let Ok(ids) = drafts.push_many([1, 2]).await else { return };
        let is_purged = drafts.purge(JobState::Ready).await.is_ok();
        if is_purged && drafts.jobs(None, None, usize::MAX).iter().any(|job| ids.contains(&job.id))
        {
            self.node.fail(Rule::Durability, "a job has outlived a purge");
        }
    }

    async fn remove_dead_letters(&self) {
        for letter in self.jobs.jobs(JobState::Dead, None, 20) {
            let Ok(order) = &letter.job else { continue };
            self.check_start(order.id, &letter);
            let removal = self.node.begin_removal(order.id);
            match self.jobs.remove(letter.id).await {
                Ok(false) => removal.finish(Outcome::Refused),
                result => removal.finish(&result),
            }
        }
    }

    /// QUE-24: checks that a dead letter has started.
    fn check_start(&self, order: u64, letter: &JobInfo<Order>) {
        let starts = &mut *lock(&self.starts);
        if starts.begun.contains(&order) || !starts.missed.insert(order) {
            return;
        }
        let was_lost = matches!(letter.cause, Some(JobFailure::WorkerLost | JobFailure::Deadline));
        if !(was_lost && self.node.excuse_lost_start(starts.missed.len())) {
            let what = format!("order {order} is a dead letter, but has never started");
            self.node.fail(Rule::Durability, what);
        }
    }
}
