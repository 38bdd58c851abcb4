//! Commits the command that enables new rules, once the group is in use (QUE-32).

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::future::{Either, select};
use mosaik_proto::groups::Index;

use super::Group;
use crate::{
    groups::{
        admin::Admin,
        client::{command_queue::Until, encoding},
        state_machine::StateMachine,
        wait_conditions::GroupFuture,
    },
    sync::watch::Watched,
};

/// The time for which an attempt waits for its command, and the time between two attempts.
const RETRY: Duration = Duration::from_secs(5);

/// The automatic upgrade of a [`Group`].
pub trait GroupUpgrade<M: StateMachine> {
    /// Sends an idempotent command in the background until `is_done` holds. It waits until the group
    /// has other commands. A member has one such upgrade, which does not keep it in the group.
    ///
    /// The future resolves after the first attempt, or when the member is offline. It may be dropped.
    fn upgrade_automatically(
        &self,
        command: fn() -> M::Command,
        is_done: fn(&M) -> bool,
    ) -> GroupFuture<()>;
}

impl<M: StateMachine> GroupUpgrade<M> for Group<M> {
    fn upgrade_automatically(
        &self,
        command: fn() -> M::Command,
        is_done: fn(&M) -> bool,
    ) -> GroupFuture<()> {
        if !self.writes() {
            return Box::pin(async {});
        }
        let attempted = self.member.upgrade_attempted.get_or_init(|| {
            let member = Arc::clone(&self.member);
            let machine_lock = Arc::clone(&self.machine_lock);
            let upgrade = Upgrade {
                admin: self.admin(),
                send: Box::new(move || {
                    let command = command();
                    let encode = encoding::prepare(&command, &member.callers.tracer);
                    if member.callers.commands.call(Until::Applied, encode).is_ok() {
                        member.out.notify();
                    }
                }),
                is_done: Box::new(move || is_done(&machine_lock.read().machine)),
            };
            upgrade.spawn()
        });
        first_attempt(Arc::clone(attempted), self.when.offline())
    }
}

fn first_attempt(attempted: Arc<Watched<bool>>, offline: GroupFuture<()>) -> GroupFuture<()> {
    Box::pin(async move {
        select(pin!(attempted.until(|is_over| is_over.then_some(()))), offline).await;
    })
}

/// An upgrade, without the type of the state machine.
struct Upgrade {
    admin: Admin,
    send: Box<dyn Fn() + Send + Sync>,
    is_done: Box<dyn Fn() -> bool + Send + Sync>,
}

impl Upgrade {
    /// Returns a flag that is set after the first attempt.
    fn spawn(self) -> Arc<Watched<bool>> {
        let attempted = Arc::new(Watched::new(false));
        let flag = Arc::clone(&attempted);
        let background = self.admin.member.background.clone();
        background.spawn(async move {
            select(self.admin.when().closed(), pin!(self.run(&flag))).await;
        });
        attempted
    }

    async fn run(&self, attempted: &Watched<bool>) {
        let when = self.admin.when();
        loop {
            // A first command would make an unused collection exist, and bar its restore.
            when.committed().reaches(Index(1)).await;
            when.online().await;
            self.attempt().await;
            attempted.change(|is_over| *is_over = true);
            if (self.is_done)() {
                return;
            }
            self.admin.member.background.sleep(RETRY).await;
        }
    }

    async fn attempt(&self) {
        if (self.is_done)() {
            return;
        }
        (self.send)();
        let mut timeout = self.admin.member.background.sleep(RETRY);
        loop {
            let changed = self.admin.when().committed().changed();
            if (self.is_done)() || matches!(select(&mut timeout, changed).await, Either::Left(_)) {
                return;
            }
        }
    }
}
