//! Keeps offsets and job ids from repeating when a collection is recreated (COL-32, COL-33).
//!
//! They start at the command index, but a batch takes several for one index. If those of a deleted
//! collection were ahead of the index, the store keeps a floor for new ones until the index has passed it.

use mosaik_driver::groups::Index;

use super::Command;

/// The lowest offset, job id or delivery token that the collections of a store may assign.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct IdFloor {
    /// Replicated. `None` unless it is above the command index.
    pub(super) value: Option<u64>,
}

/// What a deletion does about the ids of its collections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ids {
    /// They may repeat: the deletion does not ask to keep them.
    Forget,
    Keep,
}

impl IdFloor {
    /// Prepares for the command at this index. Returns it without its request to keep ids.
    pub(super) fn begin(&mut self, command: Command, at: Index) -> (Command, Ids) {
        self.value.take_if(|floor| *floor <= at.0);
        match command {
            Command::KeepIds(command) | Command::Since(Index::ZERO, command) => {
                (*command, Ids::Keep)
            }
            command => (command, Ids::Forget),
        }
    }

    /// Records that the command at this index deletes a collection that has assigned ids up to `highest`.
    pub(super) fn on_deleted(&mut self, highest: u64, at: Index) {
        if highest >= at.0 {
            // The number before a log's first offset must not be an old reader's position (LOG-06).
            self.value = self.value.max(Some(highest.saturating_add(2)));
        }
    }
}

#[cfg(test)]
mod tests {
    use mosaik_driver::{
        Datum,
        groups::{ApplyContext, Group, GroupKey, LogReplaySync, StateMachine},
    };
    use mosaik_driver_tokio::Network;
    use mosaik_proto::{
        NetworkId, UniqueId,
        collections::{
            Blob, log,
            store::{Kind, Part},
        },
    };
    use mosaik_testkit::soon;

    use super::*;
    use crate::{content::log::LogContent, key::Raw, store_machine::StoreMachine};

    /// A store that is not a collection, so that the indexes of each group begin at 1 (GRP-146).
    struct Plain(StoreMachine);

    impl StateMachine for Plain {
        type Command = Command;
        type Query = ();
        type QueryResult = ();
        type StateSync = LogReplaySync<Self>;

        fn signature(&self) -> UniqueId {
            self.0.signature()
        }

        fn state_sync(&self) -> Self::StateSync {
            LogReplaySync::default()
        }

        fn apply(&mut self, command: Command, context: &dyn ApplyContext) {
            self.0.apply(command, context);
        }

        fn query(&self, (): ()) {}
    }

    fn part() -> Part {
        Part::new(Kind::Log, "events".into(), "types".into())
    }

    fn append(count: usize) -> Command {
        let values = vec![Blob::from(&b"event"[..]); count];
        Command::Write(part(), log::Command::Append(values).encode().unwrap())
    }

    /// Appends so many entries, deletes the log, and appends one more.
    async fn recreate(node: &Network, count: usize, form: fn(Command) -> Command) -> Group<Plain> {
        let groups = node.groups().with_key(GroupKey::random());
        let group = groups.with_state_machine(Plain(StoreMachine::new(true, [0; 8]))).join();
        soon(group.when().online()).await;
        soon(group.execute(append(count))).await.unwrap();
        let delete = Command::Delete { prefix: Blob::from(&b"family"[..]), part: Some(part()) };
        let deletion = soon(group.execute(form(delete))).await.unwrap();
        soon(group.execute(append(1).since(deletion))).await.unwrap();
        group
    }

    fn last_offset(group: &Group<Plain>) -> u64 {
        let read = |Plain(machine): &Plain| {
            machine.read::<LogContent<Raw>, _>(&part(), |log| log.content().log.last_offset())
        };
        group.read(read)
    }

    #[tokio::test]
    async fn col_33_only_a_deletion_that_keeps_ids_sets_a_floor_and_only_if_they_are_ahead() {
        let node = Network::new(NetworkId::random()).await.unwrap();
        let (plain, unneeded, needed, since_zero) = tokio::join!(
            recreate(&node, 50, |delete| delete),
            recreate(&node, 1, |it| Command::KeepIds(Box::new(it))),
            recreate(&node, 50, |it| Command::KeepIds(Box::new(it))),
            recreate(&node, 50, |delete| Command::Since(Index::ZERO, Box::new(delete))),
        );
        assert_eq!([&plain, &unneeded, &needed, &since_zero].map(last_offset), [3, 3, 52, 52]);
        let state = |Plain(machine): &Plain| {
            (machine.digest(), machine.pieces().flatten().collect::<Vec<u8>>())
        };
        assert_eq!(plain.read(state), unneeded.read(state));
        assert_eq!(needed.read(state), since_zero.read(state));
    }
}
