//! The state machine of the group preset.

use std::error::Error;

use futures_util::FutureExt as _;
use mosaik_driver::groups::{
    Admin, ApplyContext, Group, GroupFuture, Image, SnapshotMachine, SnapshotSync, StateMachine,
    SyncError,
};
use mosaik_proto::{groups::Index, ids::UniqueId};

use crate::executor::signals::Handle;

/// A state machine that lists the applied commands in order. Each command is a unique number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Journal {
    commands: Vec<u64>,
    /// The index of the last one.
    last: Index,
}

impl StateMachine for Journal {
    type Command = u64;
    type Query = ();
    /// The index of the first command, and all commands.
    type QueryResult = (u64, Vec<u64>);
    type StateSync = SnapshotSync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::hash(b"journal")
    }

    fn apply(&mut self, command: u64, context: &dyn ApplyContext) {
        self.commands.push(command);
        self.last = context.index();
    }

    fn query(&self, (): ()) -> Self::QueryResult {
        (self.last.0 + 1 - self.commands.len() as u64, self.commands.clone())
    }

    fn state_sync(&self) -> SnapshotSync<Self> {
        SnapshotSync::default()
    }

    fn fresh(&self) -> Option<Self> {
        Some(Self::default())
    }
}

impl SnapshotMachine for Journal {
    fn freeze(&self) -> Image {
        let all = [&self.commands[..], &[self.last.0]].concat();
        Image::later(move |bytes| {
            bytes.extend(all.iter().flat_map(|command| command.to_be_bytes()))
        })
    }

    fn restore(&self, bytes: &[u8]) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let (commands, rest) = bytes.as_chunks();
        if !rest.is_empty() {
            return Err("the snapshot ends with a truncated command".into());
        }
        let mut commands = Vec::from_iter(commands.iter().copied().map(u64::from_be_bytes));
        let last = Index(commands.pop().ok_or("the snapshot is empty")?);
        Ok(Self { commands, last })
    }
}

impl Handle for Group<Journal> {
    fn admin(&self) -> Admin {
        Self::admin(self)
    }

    fn applied(&self) -> Index {
        // The gap that begins a log advances the index without a command (GRP-146).
        let last = self.read(|journal| journal.last);
        if last.is_zero() { self.committed() } else { last }
    }

    fn online(&self) -> GroupFuture<()> {
        self.when().online()
    }

    fn offline(&self) -> GroupFuture<()> {
        self.when().offline()
    }

    fn loaded(&self) -> GroupFuture<()> {
        self.when().loaded()
    }

    fn updated(&self) -> GroupFuture<Index> {
        self.when().committed().advanced()
    }

    fn reaches(&self, index: Index) -> GroupFuture<()> {
        Box::pin(self.when().committed().reaches(index).map(drop))
    }

    fn sync(&self) -> GroupFuture<Result<Index, SyncError>> {
        Self::admin(self).sync()
    }
}
