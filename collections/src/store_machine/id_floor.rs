//! Keeps offsets and job ids from repeating when a collection is recreated (COL-32, COL-33).
//!
//! They start at the command index, but a batch takes several for one index. If those of a deleted
//! collection were ahead of the index, the store keeps a floor for new ones until the index has passed it.

use std::{sync::PoisonError, vec::Vec};

use mosaik_driver::groups::Index;
use mosaik_proto::collections::Blob;

use super::{Command, StoreMachine};
use crate::{catalog, part_id::Part};

/// The lowest offset, job id or delivery token that the collections of a store may assign.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct IdFloor {
    /// Replicated. `None` unless it is above the command index.
    value: Option<u64>,
    /// True once this member has applied or loaded something that older versions must not get.
    is_required: bool,
}

/// What a deletion does about the ids of its collections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ids {
    /// They may repeat, as in older versions.
    Forget,
    Keep,
}

impl IdFloor {
    pub(super) const fn restored(value: u64) -> Self {
        Self { value: Some(value), is_required: true }
    }

    pub(super) const fn value(self) -> Option<u64> {
        self.value
    }

    pub(super) const fn is_required(self) -> bool {
        self.is_required
    }

    /// Prepares for the command at this index. Returns it without its request to keep ids.
    pub(super) fn begin(&mut self, command: Command, at: Index) -> (Command, Ids) {
        self.value.take_if(|floor| *floor <= at.0);
        match command {
            Command::KeepIds(command) => {
                self.is_required = true;
                (*command, Ids::Keep)
            }
            Command::Since(Index::ZERO, command) => (*command, Ids::Keep),
            command => (command, Ids::Forget),
        }
    }

    /// Records that the command at this index deletes a collection that has assigned ids up to `highest`.
    pub(super) fn on_deleted(&mut self, highest: u64, at: Index) {
        if highest >= at.0 {
            // The number before a log's first offset must not be an old reader's position (LOG-06).
            self.value = self.value.max(Some(highest.saturating_add(2)));
            self.is_required = true;
        }
    }
}

impl Command {
    /// Makes a deletion keep the ids of its collections from repeating.
    ///
    /// Older versions must not apply one that sets a floor, so it is undecodable for them if the ids
    /// `are_ahead`. Otherwise only a concurrent write can cause a floor, and they read a plain deletion.
    pub(crate) fn keeping_ids(self, are_ahead: bool) -> Self {
        let command = Box::new(self);
        if are_ahead { Self::KeepIds(command) } else { Self::Since(Index::ZERO, command) }
    }
}

impl StoreMachine {
    /// Returns the highest id of the queues and logs that a deletion names, or `None` if it names none.
    pub(crate) fn highest_id(&self, prefix: &Blob, part: Option<Part>) -> Option<u64> {
        let entries = self.catalog(|catalog| catalog::entries(catalog, prefix));
        let named: Vec<_> = entries.into_iter().map(|(_, part)| part).chain(part).collect();
        let parts = self.parts.read().unwrap_or_else(PoisonError::into_inner);
        let highest = |part| parts.get(part).map_or(0, |replica| replica.highest_id());
        named.iter().filter(|part| part.kind.is_gated()).map(highest).max()
    }
}

#[cfg(test)]
mod tests {
    use mosaik_driver::{
        Datum,
        groups::{Group, GroupKey, StateMachine},
    };
    use mosaik_driver_tokio::Network;
    use mosaik_proto::{
        NetworkId,
        collections::{Decoder, log},
    };
    use mosaik_testkit::soon;

    use super::*;
    use crate::content::{Kind, log::LogContent};
    use crate::key::Raw;

    fn part() -> Part {
        Part::new(Kind::Log, "events".into(), "types".into())
    }

    fn append(count: usize) -> Command {
        let values = vec![Blob::from(&b"event"[..]); count];
        Command::Write(part(), log::Command::Append(values).encode().unwrap())
    }

    /// Appends so many entries, deletes the log, and appends one more.
    async fn recreate(
        node: &Network,
        count: usize,
        form: fn(Command) -> Command,
    ) -> Group<StoreMachine> {
        let groups = node.groups().with_key(GroupKey::random());
        let group = groups.with_state_machine(StoreMachine::new(true, [0; 8])).join();
        soon(group.when().online()).await;
        soon(group.execute(append(count))).await.unwrap();
        let delete = Command::Delete { prefix: Blob::from(&b"family"[..]), part: Some(part()) };
        let deletion = soon(group.execute(form(delete))).await.unwrap();
        soon(group.execute(append(1).since(deletion))).await.unwrap();
        group
    }

    fn last_offset(group: &Group<StoreMachine>) -> u64 {
        let read = |machine: &StoreMachine| {
            machine.read::<LogContent<Raw>, _>(&part(), |log| log.content().log.last_offset())
        };
        group.read(read)
    }

    fn snapshot(machine: &StoreMachine) -> Vec<u8> {
        machine.pieces().flatten().collect()
    }

    #[tokio::test]
    async fn col_33_only_a_requested_and_needed_floor_differs_from_older_versions() {
        let node = Network::new(NetworkId::random()).await.unwrap();
        let (released, unneeded, needed) = tokio::join!(
            recreate(&node, 50, |delete| delete),
            recreate(&node, 1, |delete| delete.keeping_ids(false)),
            recreate(&node, 50, |delete| delete.keeping_ids(true)),
        );
        assert_eq!([&released, &unneeded, &needed].map(last_offset), [3, 3, 52]);
        let state = |machine: &StoreMachine| (machine.digest(), snapshot(machine));
        assert_eq!(released.read(state), unneeded.read(state));
        let is_required =
            |group: &Group<StoreMachine>| group.read(|store| store.id_floor.is_required());
        assert_eq!([&released, &unneeded, &needed].map(is_required), [false, false, true]);

        // An older version reads the floor as a log.
        let bytes = needed.read(snapshot);
        let from = &mut Decoder::of(&bytes);
        let (first, length) = from.decode::<(Part, u64)>().unwrap();
        assert_eq!(first, Part::ID_FLOOR);
        assert!(from.section(length, log::Log::decode).is_err());
    }
}
