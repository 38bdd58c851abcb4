//! A linearizability checker.
//!
//! # How it works
//!
//! A [`History`] holds the clients' requests and responses with their times. It is *linearizable*
//! if some total order of its operations gives the same responses on a sequential [`Model`] and
//! respects the real-time order of operations that do not overlap.
//!
//! An operation without a response, after a crash or timeout, is *unknown*: it may take effect at
//! any time after it began, or never. An operation that was definitely rejected is
//! [removed](History::refused).
//!
//! [`check`] searches for an order depth first (Wing and Gong 1993, Lowe 2017). It appends any
//! operation that began before the earliest outstanding response, and backtracks at dead ends. Each
//! pair of linearized operations and state is visited once. Three rules prune the search:
//!
//! - A read that matches the current state is linearized immediately, which is always safe.
//! - Among identical completed operations, the one that returned first goes first.
//! - Unknown operations are tried last. They are skipped if they change nothing or if the next
//!   operation hides their effect, and only the first of several identical ones is tried.
//!
//! A set of operations is hashed as the sum of 128 random bits per operation. The probability of a
//! collision is about 2^-80 for the longest histories that the limits allow.
//!
//! [`check_each`] checks independent keys separately, since linearizability is compositional. The
//! search is exponential in the worst case, and gives up when it exceeds its [`Bounds`].
//!
//! For a history that is not linearizable, a [`Violation`] describes the prefix that ends with the
//! first inconsistent response.

mod append_log;
mod counter;
mod register;
mod report;
mod search;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, fmt, hash::Hash};

use self::search::{Found, Search};
pub use self::{
    append_log::{AppendLog, Content, LogOp, LogRet},
    counter::{Counter, CounterOp, CounterRet},
    register::{Register, RegisterOp, RegisterRet},
    report::Violation,
};

/// The default limit on search steps per history, which takes about ten seconds.
pub const STEPS: u64 = 20_000_000;
/// The default limit on visited states per history, which takes a few hundred MiB.
pub const SITUATIONS: usize = 4_000_000;

/// The number of responses in the first prefix checked. Each later prefix is four times as long.
const FIRST_PART: usize = 256;

/// The sequential specification of an object.
pub trait Model: fmt::Debug {
    /// Content of the object.
    type State: Clone + Eq + Hash + fmt::Debug;
    /// Request of a client.
    type Op: Clone + Ord + fmt::Debug;
    /// Answer to a request.
    type Ret: Clone + Ord + fmt::Debug;

    /// The state in the beginning.
    fn start(&self) -> Self::State;

    /// The state after an operation, and the answer.
    fn step(&self, state: &Self::State, op: &Self::Op) -> (Self::State, Self::Ret);

    /// True if an operation with this answer changes nothing, whatever the state. Returning false
    /// is never wrong, only slow.
    fn is_read(&self, op: &Self::Op, ret: &Self::Ret) -> bool;
}

/// One operation of one client.
#[derive(Debug)]
pub struct Operation<M: Model> {
    /// The client that sent the request.
    pub client: u64,
    /// The request.
    pub op: M::Op,
    /// The moment of the request.
    pub begun: u64,
    /// The time and value of the response, or `None` if the outcome is unknown.
    pub ended: Option<(u64, M::Ret)>,
}

impl<M: Model> Clone for Operation<M> {
    fn clone(&self) -> Self {
        let Self { client, op, begun, ended } = self;
        Self { client: *client, op: op.clone(), begun: *begun, ended: ended.clone() }
    }
}

/// Number of an operation in its history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperationId(usize);

/// Operations of clients on one object. Moments are nanoseconds of any clock that all of them
/// share.
#[derive(Debug)]
pub struct History<M: Model> {
    operations: Vec<Option<Operation<M>>>,
}

impl<M: Model> Default for History<M> {
    fn default() -> Self {
        Self { operations: Vec::new() }
    }
}

impl<M: Model> History<M> {
    /// Records the start of an operation. Its outcome is unknown until it is ended or refused.
    pub fn begun(&mut self, client: u64, op: M::Op, at: u64) -> OperationId {
        self.operations.push(Some(Operation { client, op, begun: at, ended: None }));
        OperationId(self.operations.len() - 1)
    }

    /// Records the response to an operation.
    pub fn ended(&mut self, id: OperationId, ret: M::Ret, at: u64) {
        if let Some(operation) = &mut self.operations[id.0] {
            operation.ended = Some((at, ret));
        }
    }

    /// Removes an operation that did not take effect and never will.
    pub fn refused(&mut self, id: OperationId) {
        self.operations[id.0] = None;
    }

    /// Adds an operation with its outcome.
    pub fn push(&mut self, operation: Operation<M>) {
        self.operations.push(Some(operation));
    }

    /// All operations but those that were refused.
    pub fn operations(&self) -> impl Iterator<Item = &Operation<M>> {
        self.operations.iter().flatten()
    }
}

/// Limits at which a search gives up.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Steps of one search.
    pub steps: u64,
    /// The maximum number of visited states that one search stores.
    pub situations: usize,
}

impl Default for Bounds {
    fn default() -> Self {
        Self { steps: STEPS, situations: SITUATIONS }
    }
}

/// Size and cost of a check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Effort {
    /// Operations that were answered.
    pub answered: usize,
    /// The number of operations whose outcome is unknown.
    pub unknown: usize,
    /// Steps of the search.
    pub steps: u64,
    /// The peak number of visited states that were stored.
    pub situations: usize,
}

impl Effort {
    pub(crate) fn add(&mut self, other: Self) {
        self.answered += other.answered;
        self.unknown += other.unknown;
        self.steps += other.steps;
        self.situations = self.situations.max(other.situations);
    }
}

/// Why a history was not accepted.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Complaint {
    /// The history is not linearizable.
    #[error("{0}")]
    Violation(Box<Violation>),
    /// The search exceeded its limits before reaching a result.
    #[error("linearizability check gave up after {} steps and {} states", .0.steps, .0.situations)]
    Undecided(Effort),
}

/// The error for the history of one key.
#[derive(Clone, Debug, thiserror::Error)]
#[error("key {key:?}: {complaint}")]
pub struct KeyComplaint<K: fmt::Debug> {
    /// The key.
    pub key: K,
    /// Why the key's history was not accepted.
    pub complaint: Complaint,
}

/// Checks that a history is linearizable.
///
/// # Errors
/// Fails if it is not, or if the search exceeds `bounds`.
pub fn check<M: Model>(
    model: &M,
    history: &History<M>,
    bounds: &Bounds,
) -> Result<Effort, Complaint> {
    let operations: Vec<_> = history.operations().cloned().collect();
    let answers = report::answers(&operations);
    let (mut length, mut steps) = (FIRST_PART, 0);
    // Check growing prefixes, so that an early violation is found quickly.
    loop {
        let whole = length >= answers.len();
        let part = if whole { Vec::new() } else { report::cut(&operations, &answers[..length]) };
        let part = if whole { &operations } else { &part };
        let mut search = Search::new(model, part, bounds);
        let found = search.run();
        steps += search.effort().steps;
        let effort = Effort { steps, ..search.effort() };
        match found {
            Found::Order { .. } if whole => return Ok(effort),
            Found::Order { .. } => length *= 4,
            Found::Nothing => {
                let violation = report::explain(model, part, bounds);
                return Err(Complaint::Violation(Box::new(violation)));
            }
            Found::TooMuch => return Err(Complaint::Undecided(effort)),
        }
    }
}

/// Checks the history of each key independently.
///
/// # Errors
/// Returns the first key whose history is not linearizable or exceeds `bounds`.
pub fn check_each<K: Ord + Clone + fmt::Debug, M: Model>(
    model: &M,
    histories: &BTreeMap<K, History<M>>,
    bounds: &Bounds,
) -> Result<Effort, KeyComplaint<K>> {
    let mut effort = Effort::default();
    for (key, history) in histories {
        let checked = check(model, history, bounds);
        effort.add(checked.map_err(|complaint| KeyComplaint { key: key.clone(), complaint })?);
    }
    Ok(effort)
}
