//! Records calls, handler invocations and results, and checks that they are consistent.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, Mutex, MutexGuard},
};

use mosaik_driver::functions::CallError;
use mosaik_proto::internal::sorted::SortedMap;
use serde::{Deserialize, Serialize};

use super::{CallCounts, facts::Facts};
use crate::cluster::lock;

/// The number of consecutive successful calls after which a client counts as recovered.
pub(super) const IN_A_ROW: u32 = 5;

/// The argument of a call.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Ask {
    /// The job id. A keyed job may be requested several times but must run at most once.
    pub(super) job: u64,
    pub(super) keyed: bool,
    /// The unique id of this call.
    pub(super) call: u64,
    /// True if its caller hedges or is declared idempotent, so that it may run twice.
    pub(super) idempotent: bool,
    pub(super) behaviour: Behaviour,
    /// Bytes that come back with the answer.
    pub(super) load: Vec<u8>,
}

/// The behaviour that a call requests from its handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Behaviour {
    /// Answers after so many milliseconds.
    Answer(u64),
    /// Returns an error of its own.
    Fail,
    /// Never answers.
    Hang,
    /// Panics.
    Panic,
}

/// The phase of a run, which determines whether calls may fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// Anything may fail.
    #[default]
    Faults,
    /// Faults have ended, and calls may still fail while the nodes recover.
    Calm,
    /// Every call has to be answered.
    Well,
    /// Clients have stopped making calls, and every handler serves.
    Over,
    /// Every handler is dropped.
    Withdrawn,
}

#[derive(Default)]
pub(super) struct Ledger {
    book: Mutex<Book>,
    pub(super) facts: Facts,
}

#[derive(Default)]
struct Book {
    phase: Phase,
    numbers: u64,
    counts: CallCounts,
    /// Runs of each job.
    ran: SortedMap<u64, u32>,
    /// Calls that ran.
    called: BTreeSet<u64>,
    /// Calls whose callers were told that they did not run.
    denied: BTreeSet<u64>,
    under_way: BTreeSet<u64>,
    /// The number of consecutive successful calls since faults ended, by client.
    rows: SortedMap<String, u32>,
}

impl Ledger {
    fn book(&self) -> MutexGuard<'_, Book> {
        lock(&self.book)
    }

    /// Allocates a unique number.
    pub(super) fn number(&self) -> u64 {
        let mut book = self.book();
        book.numbers += 1;
        book.numbers
    }

    pub(super) fn phase(&self) -> Phase {
        self.book().phase
    }

    pub(super) fn enter(&self, phase: Phase) {
        self.book().phase = phase;
    }

    pub(super) fn counts(&self) -> CallCounts {
        self.book().counts
    }

    /// Records the start of a call. It is pending until the guard is dropped, even by a crash.
    pub(super) fn begin(self: &Arc<Self>, call: u64) -> UnderWay {
        let mut book = self.book();
        book.counts.made += 1;
        book.under_way.insert(call);
        UnderWay(Arc::clone(self), call)
    }

    /// Notes that a function runs.
    pub(super) fn run(&self, ask: &Ask) -> Result<(), String> {
        let mut book = self.book();
        book.counts.runs += 1;
        let runs = book.ran.entry(ask.job).or_insert(0);
        *runs += 1;
        if ask.keyed && *runs > 1 {
            return Err(format!("{ask} has an idempotency key but ran {runs} times"));
        }
        if !book.called.insert(ask.call) && !ask.idempotent {
            return Err(format!("{ask} is not idempotent but runs again"));
        }
        if book.denied.contains(&ask.call) {
            return Err(format!("{ask} runs, and its caller was told that it did not"));
        }
        Ok(())
    }

    /// Checks the result of a call. Returns true if the result shows whether the job ran.
    pub(super) fn end(&self, ask: &Ask, result: &Told) -> Result<bool, String> {
        let mut book = self.book();
        match result {
            Ok((job, load)) if *job == ask.job && *load == ask.load => {
                book.counts.answered += 1;
                if ask.behaviour == Behaviour::Fail || !book.ran.contains_key(job) {
                    return Err(format!("{ask} received a response that no handler sent"));
                }
                Ok(true)
            }
            Err(CallError::Application(job)) if *job == ask.job => {
                book.counts.answered += 1;
                if ask.behaviour != Behaviour::Fail || !book.ran.contains_key(job) {
                    return Err(format!("{ask} received an error that no handler returned"));
                }
                Ok(true)
            }
            Ok((job, _)) | Err(CallError::Application(job)) => {
                Err(format!("{ask} received the response to job {job} or a wrong payload"))
            }
            Err(error) if error.may_have_run() => {
                book.counts.doubtful += 1;
                Ok(false)
            }
            Err(error) => {
                book.counts.denied += 1;
                book.denied.insert(ask.call);
                if book.called.contains(&ask.call) || ask.keyed && book.ran.contains_key(&ask.job) {
                    return Err(format!("{ask} ran, but its caller got: {error}"));
                }
                Ok(true)
            }
        }
    }

    /// Extends or resets a client's streak of successful calls.
    pub(super) fn row(&self, player: &str, answered: bool) {
        let mut book = self.book();
        let row = book.rows.entry(player.to_owned()).or_insert(0);
        *row = if answered { *row + 1 } else { 0 };
    }

    /// Succeeds once every client has completed [`IN_A_ROW`] consecutive calls.
    pub(super) fn recovered(&self, players: usize) -> Result<(), String> {
        let rows = &self.book().rows;
        let well = rows.values().filter(|row| **row >= IN_A_ROW).count();
        if well == players {
            Ok(())
        } else {
            Err(format!("consecutive successful calls per client: {rows:?}"))
        }
    }

    /// Succeeds if no call is pending.
    pub(super) fn settled(&self) -> Result<(), String> {
        let under_way = &self.book().under_way;
        if under_way.is_empty() {
            Ok(())
        } else {
            Err(format!("calls {under_way:?} are still pending"))
        }
    }
}

/// The result of a call.
pub(super) type Told = Result<(u64, Vec<u8>), CallError<u64>>;

/// A call that has not ended.
pub(super) struct UnderWay(Arc<Ledger>, u64);

impl Drop for UnderWay {
    fn drop(&mut self) {
        self.0.book().under_way.remove(&self.1);
    }
}

impl fmt::Display for Ask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "call {} of job {} ({:?})", self.call, self.job, self.behaviour)
    }
}
