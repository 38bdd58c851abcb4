//! The catalog of a store, which records the id and the types of each collection. See ADR 0017.
//!
//! The catalog is a map with a reserved id. Its keys are `name ‖ family ‖ hash of the schema`, one
//! for each version of the types that has written.

use std::{ops::Bound, vec::Vec};

use bytes::Bytes;
use mosaik_driver::{Datum, internal::Versioned};
use mosaik_proto::{
    Digest,
    collections::{
        Blob, Table,
        store::Part,
        table::{Command, Step},
    },
    groups::Schema,
    ids::StoreId,
    internal::sorted::SortedSet,
    wire,
};
use serde::{Deserialize, Serialize};

use crate::{key::EncodeError, types::Types};

/// The lengths of the key prefixes that identify the name, and the name together with the type
/// names.
const NAME: usize = 32;
const FAMILY: usize = 64;

/// A request to enter one version of a collection's types into the catalog.
#[derive(Clone, Debug)]
pub(crate) struct Declaration {
    key: Blob,
    record: Record,
}

/// A catalog entry. `part` comes first, so that it can be decoded without the rest.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Record {
    part: Part,
    type_name: String,
    schema: Schema,
}

/// The result of looking up a [`Declaration`] in the catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// This version of the types is in the catalog.
    Declared(Part),
    /// The catalog has only other versions of the types, and all of them are compatible.
    Compatible(Part),
    Incompatible(String),
    /// The catalog has no entry: the collection is new, or its data was stored without a declaration.
    Unknown,
}

impl Declaration {
    pub(crate) fn new(name: StoreId, types: &Types, part: Part) -> Self {
        let schema = Schema::clone(types.schema());
        let ids = [name, types.family(), Digest::hash(&wire::encode(&schema))];
        let key = ids.map(|id| *id.as_bytes()).concat().into();
        Self { key, record: Record { part, type_name: types.name().into(), schema } }
    }

    /// Returns the id that the sender expects the collection to have.
    pub(crate) const fn part(&self) -> Part {
        self.record.part
    }

    /// Returns the prefix that the keys of all versions of the collection's types share.
    pub(crate) fn family(&self) -> Blob {
        family(&self.key)
    }

    pub(crate) fn type_name(&self) -> &str {
        &self.record.type_name
    }

    /// Encodes the command that writes this declaration to the catalog. `candidates` are carried in
    /// a branch that never runs.
    pub(crate) fn encode(&self, part: Part, candidates: &[Part]) -> Result<Bytes, EncodeError> {
        let record = wire::encode(&(part, &self.record.type_name, &self.record.schema));
        let then = vec![Step::Set(self.key.clone(), record.into())];
        let or_else = vec![Step::Remove(wire::encode(&candidates).into())];
        Ok(Command::Transact { when: Vec::new(), then, or_else }.encode()?)
    }

    /// Decodes the declaration and the candidate ids from a command.
    pub(crate) fn decode(command: &[u8]) -> Option<(Self, Vec<Part>)> {
        let Command::Transact { then, or_else, .. } = Command::decode(command).ok()? else {
            return None;
        };
        let ([Step::Set(key, record)], [Step::Remove(candidates)]) = (&then[..], &or_else[..])
        else {
            return None;
        };
        let declaration = Self { key: key.clone(), record: wire::decode(record).ok()? };
        Some((declaration, wire::decode(candidates).ok()?))
    }

    /// GRP-84: looks the declaration up. The result depends only on the catalog, so all members
    /// agree.
    pub(crate) fn look_up(&self, catalog: &Table) -> Lookup {
        if let Some(Ok((part, _))) = catalog.get(&self.key).map(|it| wire::decode_first(it)) {
            return Lookup::Declared(part);
        }
        let mut found = Lookup::Unknown;
        for (_, record) in with_prefix(catalog, self.family()) {
            let Ok(Record { part, schema, .. }) = wire::decode(record) else {
                return Lookup::Incompatible(
                    "cannot decode the schema that the store recorded for this collection".into(),
                );
            };
            if let Some(mismatch) = self.record.schema.mismatch(&schema) {
                return Lookup::Incompatible(mismatch.explain("in the store"));
            }
            found = Lookup::Compatible(part);
        }
        found
    }

    /// Returns the ids and types of collections with the same name but different type names.
    pub(crate) fn same_name(&self, catalog: &Table) -> Vec<(Part, String)> {
        let family = self.key.get(..FAMILY);
        let others =
            with_prefix(catalog, name(&self.key)).filter(|(key, _)| key.get(..FAMILY) != family);
        others.filter_map(|(_, record)| Some(wire::decode_first(record).ok()?.0)).collect()
    }

    /// Returns the ids of all collections in the catalog.
    pub(crate) fn parts(catalog: &Table) -> SortedSet<Part> {
        catalog.iter().filter_map(|(_, record)| Some(wire::decode_first(record).ok()?.0)).collect()
    }
}

/// Returns the part of a catalog key that identifies the name.
pub(crate) fn name(key: &[u8]) -> Blob {
    key.get(..NAME).unwrap_or(key).into()
}

/// Returns the name that a catalog key begins with.
pub(crate) fn name_id(key: &[u8]) -> Option<StoreId> {
    Some(StoreId::from_bytes(*key.first_chunk::<NAME>()?))
}

/// Returns the ids of the collections of a type.
pub(crate) fn parts_of_type(catalog: &Table, type_name: &str) -> SortedSet<Part> {
    let records =
        catalog.iter().filter_map(|(_, it)| wire::decode_first::<(Part, String)>(it).ok());
    records.filter_map(|((part, name), _)| (name == type_name).then_some(part)).collect()
}

/// Returns the part of a catalog key that identifies the name and the type names.
pub(crate) fn family(key: &[u8]) -> Blob {
    key.get(..FAMILY).unwrap_or(key).into()
}

/// Returns the keys that begin with a name or a family, each with the id of its collection.
pub(crate) fn entries(catalog: &Table, prefix: &Blob) -> Vec<(Blob, Part)> {
    let found = with_prefix(catalog, prefix.clone()).take_while(|_| prefix.len() >= NAME);
    found.filter_map(|(key, it)| Some((key.clone(), wire::decode_first(it).ok()?.0))).collect()
}

/// Returns the family, the name and the type of each entry.
pub(crate) fn collections(catalog: &Table) -> impl Iterator<Item = (Blob, StoreId, String)> {
    catalog.iter().filter_map(|(key, record)| {
        let name = name_id(key)?;
        let ((_, type_name), _) = wire::decode_first::<(Part, String)>(record).ok()?;
        Some((family(key), name, type_name))
    })
}

fn with_prefix(catalog: &Table, prefix: Blob) -> impl Iterator<Item = (&Blob, &Blob)> {
    let from = catalog.range(Bound::Included(prefix.clone()), Bound::Unbounded);
    from.take_while(move |(key, _)| key.starts_with(&prefix))
}
