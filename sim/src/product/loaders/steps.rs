//! The random steps of one task.

use std::{collections::VecDeque, time::Duration};

use futures_util::FutureExt as _;
use mosaik_collections::best_effort;
use mosaik_proto::rng::Rng;

use super::{
    Flow, batch,
    plan::{Habit, Write},
    task::{Call, Task},
};
use crate::{
    clock::millis,
    cluster::{lock, seeded},
    product::pick,
};

const STEPS: usize = 16;
/// The time after which the status of a member shows a leader that it had earlier.
const STATUS_DELAY: Duration = Duration::from_millis(50);

pub(super) async fn run(task: Task) -> Flow {
    let round = &task.shared.round;
    let rng = &mut seeded(round.steps, &format!("task {}", task.number));
    let mut kept = VecDeque::new();
    for _ in 0..STEPS {
        let write = round.draw_write(rng);
        match pick(rng, &round.habits) {
            Habit::Await => _ = task.finish(task.call(write, Habit::Await)).await,
            Habit::Drop => drop(task.call(write, Habit::Drop)),
            Habit::Keep => kept.push_back(task.call(write, Habit::Keep)),
            Habit::Cancel => cancel(&task, write).await,
            Habit::BestEffort => best_effort(|| task.call(write, Habit::BestEffort).future),
            Habit::Batch => batch::run(&task, rng).await?,
        }
        if rng.chance(500_000) {
            task.shared.host.sleep(millis(rng, 0, 150)).await;
        }
        if let Some(call) = kept.pop_front_if(|_| rng.chance(250_000)) {
            settle(&task, call, rng).await;
        }
    }
    for call in kept {
        settle(&task, call, rng).await;
    }
    Ok(())
}

/// Awaits or drops a future that was kept.
async fn settle(task: &Task, call: Call, rng: &mut Rng) {
    if rng.chance(500_000) {
        _ = task.finish(call).await;
    }
}

/// Makes a write as a task that is cancelled at once, and notes if no leader can have got it.
async fn cancel(task: &Task, write: Write) {
    let had_leader = task.shared.has_leader();
    let call = task.call(write, Habit::Cancel);
    let number = call.number;
    if task.finish(call).now_or_never().is_none() && !had_leader {
        task.shared.host.sleep(STATUS_DELAY).await;
        if !task.shared.has_leader() {
            lock(&task.shared.history).on_given_up(number);
        }
    }
}
