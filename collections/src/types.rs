//! The types of a collection: the ids that derive from them, and their schema. See ADR 0017.

use std::{
    any::type_name,
    sync::{Arc, OnceLock},
    vec::Vec,
};

use mosaik_driver::{Datum, internal::Versioned};
use mosaik_proto::{groups::Schema, ids::UniqueId, limits};

/// A kind of collection with its type parameters, as this program defines them.
#[derive(Debug)]
pub(crate) struct Types {
    name: String,
    kind: &'static str,
    parameters: Vec<Parameter>,
    capacity: Option<u64>,
    schema: Arc<Schema>,
    predecessors: OnceLock<Vec<UniqueId>>,
}

/// A type parameter of a collection.
#[derive(Debug)]
pub(crate) struct Parameter {
    /// The role of the parameter: `key`, `value` or `priority`.
    role: &'static str,
    path: &'static str,
    /// The type name that is hashed into ids. It has no module path, and ignores renames.
    name: String,
    fields: fn(&VariantCounts<'_>) -> u64,
    describe: fn(&str, &mut Schema),
}

/// For each enum, its variant names and how many of them an earlier version had.
type VariantCounts<'a> = [(&'a [String], usize)];

/// Pairs of the current and the former name of each renamed type.
pub(crate) type Renames = [(String, String)];

impl Types {
    pub(crate) fn new<const N: usize>(
        name: &str,
        kind: &'static str,
        parameters: [Parameter; N],
    ) -> Self {
        let mut schema = Schema::default();
        parameters.iter().for_each(|it| (it.describe)(it.role, &mut schema));
        Self {
            name: without_modules(name, &[]),
            kind,
            parameters: parameters.into(),
            capacity: None,
            schema: Arc::new(schema),
            predecessors: OnceLock::new(),
        }
    }

    pub(crate) fn with_capacity(self, capacity: u64) -> Self {
        Self { capacity: Some(capacity), ..self }
    }

    pub(crate) fn renamed(mut self, renames: &Renames) -> Self {
        self.parameters.iter_mut().for_each(|it| it.name = without_modules(it.path, renames));
        self
    }

    pub(crate) fn erased(self: &Arc<Self>) -> Arc<dyn Versioned> {
        Arc::<Self>::clone(self)
    }

    /// Returns the signature of this version of the types. Group ids depend on it, so it must not
    /// change.
    pub(crate) fn signature(&self) -> UniqueId {
        self.signature_with(|it| (it.fields)(&[]).to_be_bytes())
    }

    fn signature_with(&self, fields: impl Fn(&Parameter) -> [u8; 8]) -> UniqueId {
        let id = |it: &Parameter| UniqueId::from_parts(&[it.name.as_bytes(), b"\0", &fields(it)]);
        let ids = self.parameters.iter().map(id).chain(self.capacity.map(UniqueId::from_u64));
        signature(self.kind, &ids.collect::<Vec<_>>())
    }

    /// Computes the signatures of earlier versions by removing trailing enum variants, breadth
    /// first so that recent versions come first.
    fn find_predecessors(&self) -> Vec<UniqueId> {
        let mut enums: Vec<_> = self.schema.enums().map(|all| (all, all.len())).collect();
        enums.sort_unstable();
        enums.dedup();
        // Each version goes with the first enum that may shrink further, which avoids duplicates.
        let (mut versions, mut next) = (vec![(enums, 0)], 0);
        while let Some((version, first)) = versions.get(next).cloned() {
            next += 1;
            for at in (first..version.len()).filter(|at| version[*at].1 > 1) {
                if versions.len() <= limits::SCHEMA_PREDECESSORS {
                    let mut earlier = version.clone();
                    earlier[at].1 -= 1;
                    versions.push((earlier, at));
                }
            }
        }
        let signature =
            |cuts: &VariantCounts<'_>| self.signature_with(|it| (it.fields)(cuts).to_be_bytes());
        versions.iter().skip(1).map(|(cuts, _)| signature(cuts)).collect()
    }
}

impl Versioned for Types {
    fn name(&self) -> &str {
        &self.name
    }

    fn family(&self) -> UniqueId {
        self.signature_with(|_| [0; 8]).derive("family")
    }

    fn schema(&self) -> &Arc<Schema> {
        &self.schema
    }

    fn can_change(&self) -> bool {
        const STABLE: [&str; 5] = ["core", "alloc", "std", "bytes", "mosaik_proto"];
        let paths =
            self.parameters.iter().flat_map(|it| it.path.split(|c| !is_word(c) && c != ':'));
        paths.filter_map(|path| path.split_once("::")).any(|(root, _)| !STABLE.contains(&root))
    }

    fn predecessors(&self) -> &[UniqueId] {
        self.predecessors.get_or_init(|| self.find_predecessors())
    }
}

impl Parameter {
    pub(crate) fn of<T: Datum>(role: &'static str) -> Self {
        let path = type_name::<T>();
        let name = without_modules(path, &[]);
        Self { role, path, name, fields: T::former_fields, describe: T::describe }
    }
}

/// Hashes the name of a collection kind together with `ids`.
fn signature(kind: &str, ids: &[UniqueId]) -> UniqueId {
    let mut parts = Vec::from([kind.as_bytes()]);
    parts.extend(ids.iter().map(|it| &it.as_bytes()[..]));
    UniqueId::from_parts(&parts)
}

/// The name of `T` without modules and type parameters.
pub(crate) fn bare_name<T: ?Sized>() -> String {
    without_modules(type_name::<T>(), &[]).chars().take_while(|c| is_word(*c)).collect()
}

/// Strips module paths from a type name (`a::B<c::D>` becomes `B<D>`) and applies `renames`.
fn without_modules(path: &str, renames: &Renames) -> String {
    let former = |from: usize, to: usize| {
        let word = &path[from..to];
        renames.iter().find(|(now, _)| now == word).map_or(word, |(_, former)| former.as_str())
    };
    let mut name = String::new();
    let mut from = 0;
    for (at, c) in path.char_indices().filter(|(_, c)| !is_word(*c)) {
        if c != ':' {
            name.push_str(former(from, at));
            name.push(c);
        }
        from = at + c.len_utf8();
    }
    name.push_str(former(from, path.len()));
    name
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    macro_rules! version {
        ($module:ident: $($plan:ident)*, $($region:ident)*) => {
            mod $module {
                #[derive(serde::Serialize, serde::Deserialize)]
                pub(super) enum Plan { $($plan),* }
                #[derive(serde::Serialize, serde::Deserialize)]
                pub(super) enum Region { $($region),* }
                #[derive(serde::Serialize, serde::Deserialize)]
                pub(super) struct User { plan: Option<Plan>, region: Region }
            }
        };
    }
    version!(v1: Free Paid, East);
    version!(v2: Free Paid Trial Gift, East West);

    fn types<T: Datum>() -> Types {
        Types::new("Cell", "cell", [Parameter::of::<T>("value")])
    }

    #[test]
    fn types_are_named_without_their_modules() {
        assert_eq!(without_modules("a::b::C<d::E, &f::G>", &[]), "C<E, &G>");
        assert_eq!(without_modules("E::EE<d::E>", &[("E".into(), "F".into())]), "EE<F>");
        assert_ne!(types::<u64>().family(), types::<i64>().family());
        assert!(
            types::<Vec<v1::User>>().can_change() && !types::<Vec<(u8, String)>>().can_change()
        );
    }

    #[test]
    fn grp_83_earlier_signatures_are_derived() {
        let (old, new) = (types::<v1::User>(), types::<v2::User>());
        assert_eq!(old.family(), new.family());
        assert_ne!(old.signature(), new.signature());
        assert_eq!(new.predecessors().len(), 4 * 2 - 1);
        assert!(new.predecessors().contains(&old.signature()));
    }
}
