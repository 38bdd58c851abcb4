//! The final checks of a soak run: linearizability, durability and convergence.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::{Duration, Instant},
};

use super::{
    Options, REPLY_TIMEOUT, Store,
    clients::{Outcome, Record},
    lock,
    member::Reply,
    processes::Fleet,
    protocol::{Answer, Ask},
};
use crate::{
    failure::Failure,
    linearize::{Bounds, Complaint, Effort, Register, check},
};

/// The size and cost of the final checks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Judged {
    /// Cost of checking the histories.
    pub effort: Effort,
    /// The time taken to check the histories.
    pub took: Duration,
    /// The number of commands applied by the end of the run.
    pub applied: u64,
}

/// Runs the final checks. An earlier `failure` is replaced only by a safety violation.
pub(super) fn judge(
    options: &Options,
    fleet: &Fleet<'_>,
    record: &Record,
    failure: &mut Option<Failure>,
) -> Judged {
    let mut judged = Judged::default();
    // A run that has failed already is not waited for long.
    let settle = if failure.is_some() { REPLY_TIMEOUT.min(options.settle) } else { options.settle };
    let members: Vec<_> = (0..fleet.len()).filter(|at| fleet.line(*at).is_some()).collect();
    let held = final_reads(options, fleet, record, &members, settle)
        .and_then(|()| agree(fleet, &members, settle));
    let lost = match &held {
        Ok(store) => {
            judged.applied = store.commands();
            fates(record, store)
        }
        Err(_) => Ok(()),
    };
    let begin = Instant::now();
    let histories = histories(record, &mut judged.effort);
    judged.took = begin.elapsed();
    // Safety violations take precedence over liveness failures.
    let worst = [lost, histories, held.map(drop)].into_iter().find_map(Result::err);
    let is_safety = |failure: &Option<Failure>| matches!(failure, Some(Failure::Safety(_)));
    if failure.is_none() || is_safety(&worst) {
        *failure = worst.or_else(|| failure.take());
    }
    judged
}

/// Reads every key once through every member, so that a lost acknowledged value shows.
fn final_reads(
    options: &Options,
    fleet: &Fleet<'_>,
    record: &Record,
    members: &[usize],
    settle: Duration,
) -> Result<(), Failure> {
    let reader = options.clients as u64;
    for member in members {
        for key in 0..options.keys {
            let until = Instant::now() + settle;
            while record.read(fleet, reader, *member, key).is_none() {
                fleet.check(*member).map_err(Failure::Crash)?;
                if Instant::now() > until {
                    let what = format!("member {member} serves no read{}", fleet.describe());
                    return Err(Failure::Liveness(what));
                }
                thread::sleep(Duration::from_millis(50));
            }
        }
    }
    Ok(())
}

/// Waits until all members have the same state, and returns it. Commands that timed out may still
/// commit meanwhile.
fn agree(fleet: &Fleet<'_>, members: &[usize], settle: Duration) -> Result<Store, Failure> {
    let until = Instant::now() + settle;
    let dump = |member: &usize| match fleet.line(*member)?.ask(Ask::Dump, REPLY_TIMEOUT) {
        Reply::Answer(Answer::Dump(_, store)) => Some(*store),
        _ => None,
    };
    loop {
        let stores: Option<Vec<_>> = members.iter().map(dump).collect();
        if let Some(stores) = &stores
            && let Some(first) = stores.first()
            && stores.iter().all(|store| store == first)
        {
            return Ok(first.clone());
        }
        if Instant::now() > until {
            return Err(match stores {
                Some(stores) => Failure::Safety(differ(&stores)),
                None => Failure::Liveness(format!(
                    "a member did not return its state{}",
                    fleet.describe()
                )),
            });
        }
        thread::sleep(Duration::from_millis(100));
    }
}

fn differ(stores: &[Store]) -> String {
    let counts: Vec<_> = stores.iter().map(Store::commands).collect();
    format!("members do not hold the same: {counts:?} commands")
}

/// Checks each command's outcome: acknowledged ones are applied, refused ones are not, and none
/// twice.
fn fates(record: &Record, store: &Store) -> Result<(), Failure> {
    let wrong = |client: usize, number: usize, fate: Outcome| {
        let is_applied = store.is_applied(client as u64, number as u64);
        match (fate, is_applied) {
            (Outcome::Acknowledged, false) => Some("was acknowledged and is lost"),
            (Outcome::Refused, true) => Some("was rejected but is committed"),
            _ => None,
        }
    };
    let mut found: Vec<String> = Vec::new();
    for (client, fates) in record.fates.iter().enumerate() {
        for (number, fate) in lock(fates).iter().enumerate() {
            if let Some(what) = wrong(client, number, *fate) {
                found.push(format!("command {number} of client {client} {what}"));
            }
        }
    }
    let twice = store.twice().iter();
    found.extend(
        twice.map(|(client, number)| {
            format!("command {number} of client {client} was applied twice")
        }),
    );
    match found.len() {
        0 => Ok(()),
        count => {
            found.truncate(8);
            Err(Failure::Safety(format!("{count} commands went wrong: {}", found.join("; "))))
        }
    }
}

/// Checks the history of every key, on all processors.
fn histories(record: &Record, effort: &mut Effort) -> Result<(), Failure> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut done = Vec::new();
        while let Some(history) = record.histories.get(next.fetch_add(1, Ordering::Relaxed)) {
            done.push(check(&Register, &lock(history), &Bounds::default()));
        }
        done
    };
    let workers = thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let checked: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
        threads.into_iter().filter_map(|thread| thread.join().ok()).flatten().collect()
    });
    let mut complaint = None;
    let count = checked.len();
    for one in checked {
        match one {
            Ok(one) => effort.add(one),
            Err(Complaint::Violation(violation)) => {
                complaint = Some(Failure::Safety(violation.to_string()));
            }
            // An undecided history is not a violation, but the run cannot pass either.
            Err(undecided) if complaint.is_none() => {
                complaint = Some(Failure::Liveness(undecided.to_string()));
            }
            Err(Complaint::Undecided(_)) => {}
        }
    }
    if count < record.histories.len() {
        return Err(Failure::Crash("not every key's history was checked".to_owned()));
    }
    complaint.map_or(Ok(()), Err)
}
