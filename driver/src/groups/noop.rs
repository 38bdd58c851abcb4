//! The default state machine, which replicates nothing.

use mosaik_proto::ids::UniqueId;

use super::{
    state_machine::{ApplyContext, StateMachine},
    state_sync::LogReplaySync,
};

/// A state machine without state, for groups that only elect a leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NoOp;

impl StateMachine for NoOp {
    type Command = ();
    type Query = ();
    type QueryResult = ();
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("mosaik.groups.noop")
    }

    fn apply(&mut self, (): (), _: &dyn ApplyContext) {}

    fn query(&self, (): ()) {}

    fn state_sync(&self) -> Self::StateSync {
        LogReplaySync::default()
    }

    fn fresh(&self) -> Option<Self> {
        Some(Self)
    }
}
