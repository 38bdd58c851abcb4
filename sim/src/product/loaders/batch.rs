//! A batch of random steps, and the checks of its result (COL-40).

use std::sync::{Arc, Mutex};

use futures_util::{FutureExt as _, future::BoxFuture};
use mosaik_collections::{BatchError, Error, Version, WriteBatch};
use mosaik_proto::rng::Rng;

use super::{
    Flow,
    plan::{Habit, Write},
    task::Task,
    unsafe_because,
};
use crate::{clock::millis, cluster::lock, product::pick};

/// The most steps of a batch. The larger size exceeds the interval at which a batch collects results.
const SIZES: [u64; 4] = [4, 4, 16, 160];

/// What one closure of a batch does.
#[derive(Clone, Copy)]
enum Step {
    One(Write),
    /// Drops the future of the first write, and returns that of the second.
    Dropping(Write, Write),
    /// Returns an `async` block that awaits one write after the other.
    Sequence(Write, Write),
}

/// The writes so far, in call order: the position of each one's step, and its number.
type Calls = Arc<Mutex<Vec<(u64, usize)>>>;

pub(super) async fn run(task: &Task, rng: &mut Rng) -> Flow {
    let size = pick(rng, &SIZES);
    let calls = Calls::default();
    let mut steps = Vec::new();
    let mut batch = WriteBatch::new();
    let mut first_error = None;
    for _ in 0..=rng.below(size) {
        let step = Step::draw(task, size, rng);
        let start = || {
            steps.push(step);
            step.start(task, steps.len() as u64 - 1, &calls)
        };
        match (batch.add(start).await, &first_error) {
            (Ok(()), None) if rng.below(size) == 0 => {
                task.shared.host.sleep(millis(rng, 0, 200)).await;
            }
            (Ok(()), None) => {}
            (Ok(()), Some(error)) => return unsafe_because(format!("a batch continues: {error}")),
            (Err(error), _) => _ = first_error.get_or_insert(error),
        }
    }
    let error = batch.finish().await.err();
    if first_error.is_some_and(|first| error.as_ref().is_none_or(|last| !is_same(&first, last))) {
        return unsafe_because(format!("a batch changes its error to {error:?}"));
    }
    if let Some(error) = error.as_ref().filter(|error| error.started() != steps.len() as u64) {
        return unsafe_because(format!("a batch has started {} steps: {error}", steps.len()));
    }
    check(task, &steps, &lock(&calls), error.as_ref().map(BatchError::failures).unwrap_or_default())
}

impl Step {
    fn draw(task: &Task, size: u64, rng: &mut Rng) -> Self {
        let [first, second] = [(); 2].map(|()| task.shared.round.draw_write(rng));
        // A sequence waits for a commit, so more of them would leave few writes in flight.
        if rng.below(2 * size) == 0 {
            Self::Sequence(first, second)
        } else if rng.chance(200_000) {
            Self::Dropping(first, second)
        } else {
            Self::One(first)
        }
    }

    fn start(
        self,
        task: &Task,
        position: u64,
        calls: &Calls,
    ) -> BoxFuture<'static, Result<Version, Error<u64>>> {
        let (task, calls) = (task.clone(), Arc::clone(calls));
        let call = move |write| {
            let call = task.call(write, Habit::Batch);
            lock(&calls).push((position, call.number));
            call.future
        };
        match self {
            Self::One(write) => call(write),
            Self::Dropping(first, second) => {
                drop(call(first));
                call(second)
            }
            Self::Sequence(first, second) => async move {
                call(first).await?;
                call(second).await
            }
            .boxed(),
        }
    }

    const fn is_valid(self) -> bool {
        match self {
            Self::One(write) => write.is_valid,
            Self::Dropping(first, second) | Self::Sequence(first, second) => {
                first.is_valid && second.is_valid
            }
        }
    }
}

/// Checks a batch that has just ended, and records the results of its writes.
fn check(
    task: &Task,
    steps: &[Step],
    calls: &[(u64, usize)],
    failures: &[(u64, Error<()>)],
) -> Flow {
    if !calls.is_sorted_by_key(|(position, _)| position) {
        return unsafe_because("a step of a batch has overtaken an earlier one");
    }
    let content = task.shared.content().concat();
    let history = &mut lock(&task.shared.history);
    for &(position, number) in calls {
        let step = steps[position as usize];
        let Some((_, error)) = failures.iter().find(|(failed, _)| *failed == position) else {
            if !content.contains(&number) {
                return unsafe_because(format!("a batch hides the loss of write {number}"));
            }
            history.on_result::<()>(number, None);
            continue;
        };
        if step.is_valid() && !history.has_incident() {
            return unsafe_because(format!("a valid step of a batch fails: {error}"));
        }
        // The error of a step with two writes does not say which one has failed.
        if matches!(step, Step::One(_)) {
            history.on_result(number, Some(error));
        }
    }
    Ok(())
}

fn is_same(one: &BatchError, other: &BatchError) -> bool {
    let positions = |error: &BatchError| Vec::from_iter(error.failures().iter().map(|it| it.0));
    one.started() == other.started() && positions(one) == positions(other)
}
