//! State machines without their types, so that the code that joins and runs them is compiled once.

use std::{any::Any, io::BufRead, iter, mem, sync::Arc};

use mosaik_proto::{
    Digest, UniqueId,
    internal::{
        admission::{ContentSize, EntryCounter},
        invariants::Check,
    },
};

use super::{
    commands::{Commands, decode},
    environment::Environment,
    maintenance_timers::UpkeepTimers,
    panics::guarded,
};
use crate::{
    data_dir::schema::Versioned,
    groups::state_machine::{Image, LeadershipPreference, StateMachine, StateSync},
};

const ONE_TYPE: &str = "all state machines of a member have one type";

/// A [`StateMachine`] of any type.
pub(crate) trait ErasedMachine: Any + Send + Sync {
    fn signature(&self) -> UniqueId;
    fn state_sync(&self) -> Box<dyn ErasedSync>;
    fn leadership_preference(&self) -> LeadershipPreference;
    fn versioned(&self) -> Option<Arc<dyn Versioned>>;
    fn is_collection(&self) -> bool;
    fn digest(&self) -> Option<Digest>;
    fn size(&self) -> Option<ContentSize>;
    /// Like `size`, which is called after each batch and leaves the keys uncounted.
    fn size_with_keys(&self) -> Option<ContentSize>;
    fn entry_counter(&self) -> Option<EntryCounter>;
    fn assert_invariants(&self, check: &Check);
    fn fresh(&self) -> Option<Box<dyn ErasedMachine>>;
    fn without_content(&self) -> Option<Box<dyn ErasedMachine>>;
    fn apply(&mut self, commands: &mut Commands<'_>);
    fn run_upkeep(&mut self, timers: &mut UpkeepTimers, env: &Environment);

    /// Takes the state of a machine of the same type, and returns the old state.
    fn replace(&mut self, other: Box<dyn ErasedMachine>) -> Box<dyn ErasedMachine>;
}

impl<M: StateMachine> ErasedMachine for M {
    fn signature(&self) -> UniqueId {
        StateMachine::signature(self)
    }

    fn state_sync(&self) -> Box<dyn ErasedSync> {
        Box::new(StateMachine::state_sync(self))
    }

    fn leadership_preference(&self) -> LeadershipPreference {
        StateMachine::leadership_preference(self)
    }

    fn versioned(&self) -> Option<Arc<dyn Versioned>> {
        StateMachine::versioned(self)
    }

    fn is_collection(&self) -> bool {
        M::collection_type().is_some()
    }

    fn digest(&self) -> Option<Digest> {
        StateMachine::digest(self)
    }

    fn entry_counter(&self) -> Option<EntryCounter> {
        guarded(|| self.live_bytes()).ok()??;
        // A command that cannot be decoded fails when it is applied, and not in the event loop.
        Some(EntryCounter(|command| {
            let count =
                || decode::<M>(command).ok().filter(M::adds_data).map(|it| M::entries_in(&it));
            guarded(count).ok()?
        }))
    }

    fn size(&self) -> Option<ContentSize> {
        Some(ContentSize { bytes: self.live_bytes()?, entries: self.live_entries(), keyed: 0 })
    }

    fn size_with_keys(&self) -> Option<ContentSize> {
        Some(ContentSize { keyed: self.keyed_entries(), ..self.size()? })
    }

    fn assert_invariants(&self, check: &Check) {
        StateMachine::assert_invariants(self, check);
    }

    fn fresh(&self) -> Option<Box<dyn ErasedMachine>> {
        StateMachine::fresh(self).map(erase)
    }

    fn without_content(&self) -> Option<Box<dyn ErasedMachine>> {
        StateMachine::without_content(self).map(erase)
    }

    fn apply(&mut self, commands: &mut Commands<'_>) {
        let context = commands.context;
        self.apply_batch(iter::from_fn(|| commands.decode_next::<M>()), context);
    }

    fn run_upkeep(&mut self, timers: &mut UpkeepTimers, env: &Environment) {
        timers.run_upkeep(self, env);
    }

    fn replace(&mut self, mut other: Box<dyn ErasedMachine>) -> Box<dyn ErasedMachine> {
        mem::swap(self, <dyn Any>::downcast_mut(&mut *other).expect(ONE_TYPE));
        other
    }
}

/// A [`StateSync`] of any type.
pub(crate) trait ErasedSync: Send {
    fn signature(&self) -> UniqueId;
    fn has_snapshots(&self) -> bool;
    fn freeze(&self, machine: &dyn ErasedMachine) -> Result<Image, String>;
    fn restore_from(
        &self,
        like: &dyn ErasedMachine,
        reader: &mut dyn BufRead,
    ) -> Result<Box<dyn ErasedMachine>, String>;
}

impl<S: StateSync> ErasedSync for S {
    fn signature(&self) -> UniqueId {
        StateSync::signature(self)
    }

    fn has_snapshots(&self) -> bool {
        StateSync::has_snapshots(self)
    }

    fn freeze(&self, machine: &dyn ErasedMachine) -> Result<Image, String> {
        StateSync::freeze(self, typed(machine))
    }

    fn restore_from(
        &self,
        like: &dyn ErasedMachine,
        reader: &mut dyn BufRead,
    ) -> Result<Box<dyn ErasedMachine>, String> {
        StateSync::restore_from(self, typed(like), reader).map(erase)
    }
}

fn erase(machine: impl StateMachine) -> Box<dyn ErasedMachine> {
    Box::new(machine)
}

pub(crate) fn typed<M: StateMachine>(machine: &dyn ErasedMachine) -> &M {
    <dyn Any>::downcast_ref(machine).expect(ONE_TYPE)
}
