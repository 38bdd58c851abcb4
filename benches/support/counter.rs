//! The state machine that the group benchmarks replicate.

use mosaik::{
    UniqueId,
    groups::{ApplyContext, LogReplaySync, StateMachine},
    unique_id,
};

/// A command.
pub type Payload = [u8; 16];

/// A state machine that counts the commands applied to it.
#[derive(Debug, Default)]
pub struct CommandCounter(u64);

impl StateMachine for CommandCounter {
    type Command = Payload;
    type Query = ();
    type QueryResult = u64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        unique_id!("mosaik.bench.groups")
    }

    #[inline]
    fn apply(&mut self, _: Payload, _: &dyn ApplyContext) {
        self.0 += 1;
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}
