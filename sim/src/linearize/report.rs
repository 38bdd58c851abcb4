//! Describes a history that is not linearizable.

use std::fmt;

use mosaik_proto::internal::sorted::{sort, sort_by_key};

use super::{
    Bounds, Model, Operation,
    search::{Found, Search},
};

/// The maximum number of operations printed before the inconsistent response.
const PRINTED: usize = 24;
/// The maximum number of operations printed from the last valid order.
const ORDERED: usize = 8;

/// The prefix of a history that ends with the first response that is not linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The client that got the answer.
    pub client: u64,
    /// When the client asked, and when it got the answer.
    pub time: (u64, u64),
    /// The operation and its answer, as text.
    pub answer: String,
    /// Number of operations that began before the answer, including the one in question.
    pub operations: usize,
    /// The last operations before the answer, one per line; the one in question is marked.
    pub lines: Vec<String>,
    /// The end of a valid order of the other operations, and the resulting state.
    pub before: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { client, answer, operations, lines, before, .. } = self;
        writeln!(f, "not linearizable: no order explains {answer} at client {client}")?;
        writeln!(f, "  the last {} of {operations} operations up to there:", lines.len())?;
        lines.iter().try_for_each(|line| writeln!(f, "  {line}"))?;
        write!(f, "  a valid order of the other operations: {before}")
    }
}

/// Finds the shortest part of a history that is not linearizable; `operations` as a whole are not.
pub(super) fn explain<M: Model>(
    model: &M,
    operations: &[Operation<M>],
    bounds: &Bounds,
) -> Violation {
    let answers = answers(operations);
    // Cutting a linearizable history leaves it linearizable, so a binary search finds the part. A
    // part too hard to decide counts as linearizable: the result certainly is not, even if a
    // shorter one exists.
    let (mut good, mut bad) = (0, answers.len());
    while bad - good > 1 {
        let middle = good + (bad - good) / 2;
        let part = cut(operations, &answers[..middle]);
        match Search::new(model, &part, bounds).run() {
            Found::Nothing => bad = middle,
            Found::Order { .. } | Found::TooMuch => good = middle,
        }
    }
    let part = cut(operations, &answers[..bad]);
    let (at, culprit) = answers[bad - 1];
    let others = cut(operations, &answers[..good]);
    let Operation { client, begun, .. } = operations[culprit];
    let began = |operation: &&Operation<M>| operation.begun <= at;
    Violation {
        client,
        time: (begun, at),
        answer: said(&operations[culprit]),
        operations: operations.iter().filter(began).count(),
        lines: lines(&part, (begun, at, client)),
        before: order(model, &others, bounds),
    }
}

/// Returns the time and operation index of each response, sorted by time.
pub(super) fn answers<M: Model>(operations: &[Operation<M>]) -> Vec<(u64, usize)> {
    let answered = |at: usize| Some((operations[at].ended.as_ref()?.0, at));
    let mut answers: Vec<_> = (0..operations.len()).filter_map(answered).collect();
    sort(&mut answers);
    answers
}

/// Returns the prefix of the history that ends with the last of `answers`.
pub(super) fn cut<M: Model>(
    operations: &[Operation<M>],
    answers: &[(u64, usize)],
) -> Vec<Operation<M>> {
    let until = answers.last().map_or(0, |(at, _)| *at);
    let mut known = vec![false; operations.len()];
    answers.iter().for_each(|(_, at)| known[*at] = true);
    let begun = operations.iter().zip(known).filter(|(operation, _)| operation.begun <= until);
    let as_known = |(operation, known): (&Operation<M>, bool)| {
        let ended = operation.ended.clone().filter(|_| known);
        Operation { ended, ..operation.clone() }
    };
    begun.map(as_known).collect()
}

fn said<M: Model>(Operation { op, ended, .. }: &Operation<M>) -> String {
    match ended {
        Some((_, ret)) => format!("{op:?} -> {ret:?}"),
        None => format!("{op:?} -> ?"),
    }
}

/// The last operations in the order of their beginnings.
fn lines<M: Model>(operations: &[Operation<M>], culprit: (u64, u64, u64)) -> Vec<String> {
    let ended = |operation: &Operation<M>| operation.ended.as_ref().map(|(at, _)| *at);
    let mut last: Vec<_> = operations.iter().collect();
    // The answered ones that ended last, and the unknown ones that began last.
    sort_by_key(&mut last, |operation| ended(operation).unwrap_or(operation.begun));
    last.drain(..last.len().saturating_sub(PRINTED));
    sort_by_key(&mut last, |operation| operation.begun);
    let seconds = |at: u64| format!("{}.{:09}", at / 1_000_000_000, at % 1_000_000_000);
    let line = |operation: &Operation<M>| {
        let Operation { client, begun, .. } = operation;
        let end = ended(operation);
        let mark = if end.map(|end| (*begun, end, *client)) == Some(culprit) { '>' } else { ' ' };
        let (from, to) = (seconds(*begun), end.map_or_else(|| "?".to_owned(), seconds));
        format!("{mark} {from:>16} .. {to:<16} client {client:<4} {}", said(operation))
    };
    last.into_iter().map(line).collect()
}

/// Formats the end of a valid order of `operations`, and the resulting state.
fn order<M: Model>(model: &M, operations: &[Operation<M>], bounds: &Bounds) -> String {
    let Found::Order { order, state } = Search::new(model, operations, bounds).run() else {
        return "unknown, search limit reached".to_owned();
    };
    let skipped = order.len().saturating_sub(ORDERED);
    let mut text = if skipped > 0 { format!("{skipped} more; ") } else { String::new() };
    for at in &order[skipped..] {
        text += &said(&operations[*at]);
        text += "; ";
    }
    format!("{text}then it holds {state:?}")
}
