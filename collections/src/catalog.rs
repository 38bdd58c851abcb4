//! The catalog of a store: which part holds each collection, and with which types. See ADR 0017.
//!
//! The catalog is a map in a reserved part, so released versions replicate it like any other. Its keys
//! are `name ‖ family ‖ hash of the schema`, one for each version of the types that has written.

use std::{collections::BTreeSet, ops::Bound, vec::Vec};

use bytes::Bytes;
use mosaik_driver::{Datum, groups::Versioned};
use mosaik_proto::{
    Digest,
    collections::{
        Blob, Table,
        table::{Command, Step},
    },
    groups::Schema,
    ids::StoreId,
    wire,
};
use serde::{Deserialize, Serialize};

use crate::{key::EncodeError, part::Part, types::Types};

/// Bytes of a key that identify the name, and the name with the type names.
const NAME: usize = 32;
const FAMILY: usize = 64;

/// A request to enter one version of a collection's types into the catalog.
#[derive(Clone, Debug)]
pub(crate) struct Declaration {
    key: Blob,
    record: Record,
}

/// A value of the catalog. The part is first, so that it can be read alone.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Record {
    part: Part,
    type_name: String,
    schema: Schema,
}

/// What the catalog says about a [`Declaration`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// This version is in the catalog.
    Declared(Part),
    /// Only other versions are, and all of them are compatible.
    Compatible(Part),
    Incompatible(String),
    /// No version is. The collection is new, or only released versions have written it.
    Unknown,
}

impl Declaration {
    pub(crate) fn new(name: StoreId, types: &Types, part: Part) -> Self {
        let schema = Schema::clone(types.schema());
        let ids = [name, types.family(), Digest::hash(&wire::encode(&schema))];
        let key = ids.map(|id| *id.as_bytes()).concat().into();
        Self { key, record: Record { part, type_name: types.name().into(), schema } }
    }

    /// The part that the sender expects.
    pub(crate) const fn part(&self) -> Part {
        self.record.part
    }

    pub(crate) fn type_name(&self) -> &str {
        &self.record.type_name
    }

    /// The command for the catalog. `candidates` travel in a branch that is never taken.
    pub(crate) fn encode(&self, part: Part, candidates: &[Part]) -> Result<Bytes, EncodeError> {
        let record = wire::encode(&(part, &self.record.type_name, &self.record.schema));
        let then = vec![Step::Set(self.key.clone(), record.into())];
        let or_else = vec![Step::Remove(wire::encode(&candidates).into())];
        Ok(Command::Transact { when: Vec::new(), then, or_else }.encode()?)
    }

    /// The declaration and the candidates in a command.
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

    /// GRP-84: every member decides this alike, because it depends on the catalog alone.
    pub(crate) fn look_up(&self, catalog: &Table) -> Lookup {
        if let Some(Ok((part, _))) = catalog.get(&self.key).map(|it| wire::decode_first(it)) {
            return Lookup::Declared(part);
        }
        let mut found = Lookup::Unknown;
        for (_, record) in self.sharing(FAMILY, catalog) {
            let Ok(Record { part, schema, .. }) = wire::decode(record) else {
                return Lookup::Incompatible(
                    "the store's record of the types is unreadable".into(),
                );
            };
            if let Some(mismatch) = self.record.schema.mismatch(&schema) {
                return Lookup::Incompatible(mismatch.explain("in the store"));
            }
            found = Lookup::Compatible(part);
        }
        found
    }

    /// The parts and types of collections with the same name and other type names.
    pub(crate) fn namesakes(&self, catalog: &Table) -> Vec<(Part, String)> {
        let family = self.key.get(..FAMILY);
        let others = self.sharing(NAME, catalog).filter(|(key, _)| key.get(..FAMILY) != family);
        others.filter_map(|(_, record)| Some(wire::decode_first(record).ok()?.0)).collect()
    }

    /// All parts that the catalog names.
    pub(crate) fn parts(catalog: &Table) -> BTreeSet<Part> {
        catalog.iter().filter_map(|(_, record)| Some(wire::decode_first(record).ok()?.0)).collect()
    }

    /// The entries whose keys begin with the same `len` bytes.
    fn sharing<'a>(
        &'a self,
        len: usize,
        catalog: &'a Table,
    ) -> impl Iterator<Item = (&'a Blob, &'a Blob)> {
        let prefix = self.key.get(..len).unwrap_or(&self.key);
        let from = catalog.range(Bound::Included(prefix.into()), Bound::Unbounded);
        from.take_while(move |(key, _)| key.starts_with(prefix))
    }
}
