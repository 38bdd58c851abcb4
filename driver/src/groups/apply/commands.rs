//! The commands and the context that a state machine gets for one batch.

use std::{
    cell::{Cell, RefCell},
    fmt::Display,
    sync::Arc,
};

use bytes::Bytes;
use mosaik_os::internal::allocator;
use mosaik_proto::{
    NetworkId,
    groups::{Applying, Cursor, Index},
    ids::GroupId,
    raft::Term,
    streams::item,
};
use mosaik_storage::internal::Memory;

use super::{
    environment::Environment, panics::guarded, response_cache::EncodedResponse,
    time_slice::TimeSlice,
};
use crate::{
    datum::Datum,
    groups::state_machine::{ApplyContext, StateMachine},
    outlined,
    telemetry::trace::{Entered, Operation},
};

/// Decodes committed commands until the time slice runs out.
pub(crate) struct Commands<'a> {
    data: &'a [u8],
    at: usize,
    next: Index,
    over: bool,
    pub(super) context: &'a Context<'a>,
    slice: &'a mut TimeSlice,
    env: &'a Environment,
    /// The error, if a command could not be decoded.
    decode_error: Option<String>,
    /// The tracing span of the command that was returned last.
    span: Entered,
}

impl<'a> Commands<'a> {
    pub(super) fn new(
        run: &'a Applying,
        context: &'a Context<'a>,
        slice: &'a mut TimeSlice,
        env: &'a Environment,
    ) -> Self {
        Self {
            data: &run.data,
            at: 0,
            next: run.first,
            over: false,
            context,
            slice,
            env,
            decode_error: None,
            span: Entered::default(),
        }
    }

    #[inline]
    pub(super) fn decode_next<M: StateMachine>(&mut self) -> Option<M::Command> {
        match decode::<M>(self.advance()?) {
            Ok(command) => Some(command),
            Err(error) => {
                self.fail(&format_args!("a committed command cannot be decoded: {error}"));
                None
            }
        }
    }

    /// Leaves the last command's span. Returns the number of bytes consumed, and any error.
    pub(super) fn finish(self) -> (usize, Option<String>) {
        (self.at, self.decode_error)
    }

    #[inline]
    fn advance(&mut self) -> Option<&'a [u8]> {
        self.span = Entered::default();
        self.over |= self.at == self.data.len();
        // Each time slice applies at least one command.
        self.over |= self.at > 0 && self.slice.is_over(|| self.env.now());
        if self.over {
            return None;
        }
        self.context.step(self.next);
        self.span = self.env.callers.tracer.resume(Operation::Apply, 0, self.next.0).enter();
        self.next = self.next.next();
        let (start, length) =
            item::locate(self.data, self.at).inspect_err(|error| self.fail(error)).ok()?;
        self.at = start + length;
        Some(&self.data[start..self.at])
    }

    #[cold]
    fn fail(&mut self, why: &dyn Display) {
        self.over = true;
        self.decode_error = Some(why.to_string());
    }
}

#[inline]
pub(super) fn decode<M: StateMachine>(
    bytes: &[u8],
) -> Result<M::Command, <M::Command as Datum>::DecodeError> {
    if const { M::HAS_BUILTIN_COMMANDS } { outlined::decode(bytes) } else { Datum::decode(bytes) }
}

/// The [`ApplyContext`] that tracks the current command and collects responses.
pub(super) struct Context<'a> {
    before: Cell<Cursor>,
    at: Cell<Cursor>,
    group: GroupId,
    network: NetworkId,
    responses: RefCell<Vec<(Index, EncodedResponse)>>,
    env: &'a Environment,
}

impl<'a> Context<'a> {
    pub(super) fn new(applied: Cursor, run: &Applying, env: &'a Environment) -> Self {
        Self {
            before: Cell::new(applied),
            at: Cell::new(Cursor::new(run.term, run.first)),
            group: env.out.group,
            network: env.network,
            responses: RefCell::default(),
            env,
        }
    }

    pub(super) fn take_responses(&self) -> Vec<(Index, EncodedResponse)> {
        self.responses.take()
    }

    fn step(&self, index: Index) {
        let at = self.at.get();
        if index > at.index() {
            self.before.set(at);
            self.at.set(Cursor::new(at.term(), index));
        }
    }
}

impl ApplyContext for Context<'_> {
    fn index(&self) -> Index {
        self.at.get().index()
    }

    fn committed(&self) -> Cursor {
        self.before.get()
    }

    fn log_position(&self) -> Cursor {
        self.at.get()
    }

    fn current_term(&self) -> Term {
        self.at.get().term()
    }

    fn group_id(&self) -> &GroupId {
        &self.group
    }

    fn network_id(&self) -> &NetworkId {
        &self.network
    }

    fn say(&self, answer: Option<Bytes>) {
        self.responses.borrow_mut().push((self.index(), answer.map(Into::into)));
    }

    fn memory_account(&self) -> Option<&Arc<Memory>> {
        self.env.snapshots.store.space.memory()
    }

    fn discard(&self, value: Box<dyn Send>) {
        self.env.background.run(move || {
            // The application's `drop` may panic.
            let _ = guarded(|| drop(value));
            allocator::trim_now();
        });
    }
}
