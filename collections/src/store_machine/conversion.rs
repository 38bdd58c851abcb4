//! Converts the raw replica of a collection to its types, which builds the index of its keys (COL-56).
//!
//! A large one is converted without any lock, from a copy of its content, and then catches up with the
//! commands since. The raw replica stays in place until then, so no read sees a partial index.

use std::{any::Any, sync::Arc};

use mosaik_driver::{groups::Group, internal::outlined};
use mosaik_proto::collections::{State, store::Part};

use super::{
    AnyReplica, Parts, StoreMachine,
    backlog::{Backlog, Ended},
};
use crate::{content::Content, replica::Replica};

/// The most keys that the caller's thread indexes. That takes about a millisecond.
const INLINE_KEYS: usize = 2_048;

/// Converts the replica of a collection that has keys, or starts to. Returns a conversion that runs.
pub(crate) fn begin<C: Content>(
    store: &Group<StoreMachine>,
    part: impl FnOnce(&StoreMachine) -> Part,
) -> Option<Ended> {
    // The restore of a snapshot holds the lock for long, and its end replaces all replicas anyway.
    let may_wait = store.is_online();
    let (part, backlog, state) = match store.read(|it| it.begin::<C>(part(it), may_wait))? {
        Begun::Earlier(ended) => return Some(ended),
        Begun::Now(part, backlog, state) => (part, backlog, state),
    };
    let ended = Arc::clone(&backlog.ended);
    let group = store.with_scope(store.scope().share());
    store.member().run_blocking(Box::new(move || run::<C>(&backlog, &group, part, state)));
    Some(ended)
}

fn run<C: Content>(
    backlog: &Arc<Backlog>,
    store: &Group<StoreMachine>,
    part: Part,
    state: C::State,
) {
    let mut content = C::empty(store.read(StoreMachine::session)).with_state(state);
    catch_up(&mut content, backlog);
    let raw = store.read(|machine| {
        let parts = &mut *machine.write_parts();
        // A read, a deletion or a snapshot may have replaced the raw replica.
        parts.backlog(&part).filter(|current| Arc::ptr_eq(current, backlog))?;
        catch_up(&mut content, backlog);
        machine.install(parts, part, content)
    });
    // Freeing its index takes long too.
    drop(raw);
}

fn catch_up<C: Content>(content: &mut C, backlog: &Backlog) {
    for (at, command) in backlog.take() {
        if let Ok(command) = outlined::decode::<C::Command>(&command) {
            content.apply(command, at, drop);
        }
    }
}

enum Begun<S> {
    Earlier(Ended),
    Now(Part, Arc<Backlog>, S),
}

impl StoreMachine {
    /// Calls `f` with the replica of a collection, converting it to type `C` first if necessary.
    pub(crate) fn read<C: Content, R>(&self, part: &Part, f: impl FnOnce(&Replica<C>) -> R) -> R {
        loop {
            if let Some(replica) = typed(&self.read_parts(), part) {
                return f(replica);
            }
            self.convert::<C>(&mut self.write_parts(), *part);
        }
    }

    fn begin<C: Content>(&self, part: Part, may_wait: bool) -> Option<Begun<C::State>> {
        if typed::<C>(&self.read_parts(), &part).is_some() {
            return None;
        }
        let parts = &mut *match self.parts.try_write() {
            Ok(parts) => parts,
            Err(_) if may_wait => self.write_parts(),
            Err(_) => return None,
        };
        if let Some(backlog) = parts.backlog(&part) {
            return Some(Begun::Earlier(Arc::clone(&backlog.ended)));
        }
        match parts.get(&part) {
            Some(raw) if raw.keyed_count() > INLINE_KEYS => {
                let state = state_of::<C>(&**raw);
                return Some(Begun::Now(part, parts.begin_backlog(part), state));
            }
            // COL-17: nothing would drop the new replica.
            None if !self.handles.has_reader(&part) => {}
            _ => self.convert::<C>(parts, part),
        }
        None
    }

    fn convert<C: Content>(&self, parts: &mut Parts, part: Part) {
        // Another thread may have had the lock first.
        if typed::<C>(parts, &part).is_none() {
            let empty = C::empty(self.session);
            let content = parts.get(&part).map(|raw| empty.with_state(state_of::<C>(&**raw)));
            self.install(parts, part, content.unwrap_or(empty));
        }
    }

    /// Replaces the raw replica by one with the same `content`, and returns it.
    fn install<C: Content>(
        &self,
        parts: &mut Parts,
        part: Part,
        content: C,
    ) -> Option<Box<dyn AnyReplica>> {
        let mut typed =
            Replica::<C>::new(true, self.generation, self.session).with_content(content);
        let mut raw = parts.remove(&part);
        if let Some(raw) = &mut raw {
            debug_assert_eq!(
                raw.digest(),
                typed.content().state().digest(),
                "the content is the same"
            );
            typed.set_recent(raw.take_recent());
            // Timers and checkpoints are not in the bytes; without them every TTL would start again.
            if let Some((new, old)) = typed.expiry().zip(raw.expiry()) {
                new.take_over(old);
            }
            if let Some((new, old)) = typed.workers().zip(raw.workers()) {
                *new = Arc::clone(old);
            }
        }
        self.journal_start().inspect(|from| typed.start_journal(*from, &self.histories));
        parts.insert(part, Box::new(typed));
        raw
    }
}

fn typed<'a, C: Content>(parts: &'a Parts, part: &Part) -> Option<&'a Replica<C>> {
    (&**parts.get(part)? as &dyn Any).downcast_ref()
}

fn state_of<C: Content>(replica: &dyn AnyReplica) -> C::State {
    replica.state().downcast_ref::<C::State>().expect("a kind has one type of state").clone()
}
