//! Writes and restores the snapshots of a store.

use std::{io::BufRead, iter, vec::Vec};

use mosaik_driver::groups::{Image, SnapshotMachine};
use mosaik_proto::{
    collections::{Decoder, RestoreError, store::Part},
    wire,
};

use super::{IdFloor, Parts, StoreMachine, bytes_of, untyped};
use crate::replica::{BoxError, decode_from};

impl SnapshotMachine for StoreMachine {
    fn freeze(&self) -> Image {
        Image::from_pieces(self.pieces())
    }

    fn restore(&self, mut bytes: &[u8]) -> Result<Self, BoxError> {
        self.restore_from(&mut bytes)
    }

    fn restore_from(&self, reader: &mut dyn BufRead) -> Result<Self, BoxError> {
        decode_from(reader, |from| self.restored(from))
    }
}

impl StoreMachine {
    /// Snapshots the collections in order. Those that were never written are skipped, because
    /// members differ in which they have opened.
    pub(super) fn pieces(&self) -> impl Iterator<Item = Vec<u8>> + Send + use<> {
        let mut parts = self.write_parts();
        // COL-03: a snapshot lacks the ages of TTL entries, so the upkeep writes them again.
        parts.make_all_due();
        let parts: Vec<_> = parts.iter().map(|(part, replica)| (*part, replica.freeze())).collect();
        let session = self.session;
        let floor = self.id_floor.value.map(|floor| {
            let content = wire::encode(&floor);
            [wire::encode(&(Part::ID_FLOOR, content.len() as u64)), content].concat()
        });
        floor.into_iter().chain(parts.into_iter().flat_map(move |(part, content)| {
            // The length and the bytes together encode a byte string.
            let length = content.count_bytes();
            let empty = bytes_of(&*untyped(part.kind, 0, session));
            let written = length != empty.len() as u64 || content.clone().flatten().ne(empty);
            let pieces = || iter::once(wire::encode(&(part, length)).into()).chain(content);
            written.then(pieces).into_iter().flatten()
        }))
    }

    pub(super) fn restored(&self, from: &mut Decoder<'_>) -> Result<Self, RestoreError> {
        let (generation, session) = (self.generation, self.session);
        let known = self.read_parts();
        let mut parts = Parts::default();
        let mut id_floor = IdFloor::default();
        while from.has_more() {
            let (part, length) = from.decode::<(Part, u64)>()?;
            if part == Part::ID_FLOOR {
                id_floor.value = Some(from.section(length, Decoder::decode)?);
                continue;
            }
            let replica = from.section(length, |content| match known.get(&part) {
                Some(replica) => replica.restore(content),
                None => untyped(part.kind, generation, session).restore(content),
            })?;
            // Nothing checks that a snapshot names each collection once.
            parts.remove(&part);
            parts.insert(part, replica);
        }
        for (part, replica) in known.iter() {
            if !parts.contains_key(part) {
                let empty = bytes_of(&*untyped(part.kind, 0, session));
                parts.insert(*part, replica.restore(&mut Decoder::of(&empty))?);
            }
        }
        Ok(Self {
            unchanged_since: None,
            restores: self.restores + 1,
            id_floor,
            ..self.with_parts(parts)
        })
    }
}
