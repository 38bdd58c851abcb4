//! Derives the [`Schema`] of a type from the requests of its `Deserialize`.
//!
//! Each run descends one path and stops at its end, so a field that rejects placeholder values does
//! not hide the fields after it.

use std::{
    any::type_name,
    collections::VecDeque,
    hash::{DefaultHasher, Hash as _, Hasher},
    mem, vec,
};

use mosaik_proto::groups::{Schema, Shape};
use serde::{
    Deserializer,
    de::{
        DeserializeOwned, DeserializeSeed, EnumAccess, IntoDeserializer, MapAccess, SeqAccess,
        VariantAccess, Visitor,
    },
};

use super::{
    field_hash::{Sample, Stop, placeholder},
    forward_macros::{deserializer_defaults, variant_defaults},
};
use crate::panic_scope::PanicScope::TypeProbe;

/// The maximum nesting depth that is described.
const DEPTH: usize = 16;
/// The maximum number of field paths that are described for one type.
pub(super) const PATHS: usize = 1_024;

/// The newtype name by which [`Cbor`](super::Cbor) announces itself to a probe.
pub(super) const CBOR: &str = "mosaik::Cbor";

pub(super) fn is_probe<D>() -> bool {
    type_name::<D>() == type_name::<Probe<'_>>()
}

/// Adds the structure of `T` and its fields to the schema under the path `root`, breadth first.
pub(super) fn describe<T: DeserializeOwned>(root: &str, schema: &mut Schema) {
    describe_with(root, schema, run::<T>);
}

type Run = fn(&[usize], Option<usize>, Sample) -> Option<Found>;

fn describe_with(root: &str, schema: &mut Schema, run: Run) {
    walk(root, &|route| run(route, None, Sample::default()), &mut |path, route, found| {
        let mut shape = found.shape.clone();
        if found.decodes
            && let Shape::Fields { names, required } = &mut shape
        {
            let needs =
                |at| run(route, Some(at), Sample::default()).is_some_and(|found| !found.decodes);
            required.extend((0..names.len()).filter(|at| needs(*at)).map(|at| names[at].clone()));
        }
        schema.insert(path.into(), shape)
    });
}

/// The names that a type reads outside a `Cbor`, with their aliases, and how it reads.
#[derive(Default)]
pub(super) struct ReadNames {
    pub(super) structs: Vec<Vec<String>>,
    pub(super) enums: Vec<Vec<String>>,
    /// True if a part outside a `Cbor` asks for `deserialize_any`, which fails or is swallowed.
    pub(super) has_plain_any: bool,
    /// True if all parts were seen, none is recursive, and none asks for `deserialize_any`.
    pub(super) is_regular: bool,
}

pub(super) fn names<T: DeserializeOwned>() -> ReadNames {
    names_with(run_unfiltered::<T>)
}

fn names_with(run: Run) -> ReadNames {
    let mut names = ReadNames::default();
    let find = |route: &[usize]| Sample::all().find_map(|sample| run(route, None, sample));
    let mut has_any = false;
    let is_complete = walk("", &find, &mut |_, _, found| {
        if matches!(&found.shape, Shape::Other(name) if name == ANY) {
            has_any = true;
            names.has_plain_any |= !found.is_loose;
        }
        if found.is_struct {
            names.structs.push(found.children.iter().map(|it| it[".".len()..].into()).collect());
        } else if let Shape::Enum(variants) = &found.shape {
            names.enums.push(variants.clone());
        }
        true
    });
    ReadNames { is_regular: is_complete && !has_any, ..names }
}

/// Gets the path, the route and the request of a part. Returns false to end a [`walk`].
type Visit<'a> = dyn FnMut(&str, &[usize], &Found) -> bool + 'a;

/// Visits the parts of a type, breadth first. Returns true if it has reached the end of every path.
fn walk(root: &str, find: &dyn Fn(&[usize]) -> Option<Found>, visit: &mut Visit<'_>) -> bool {
    let mut pending = VecDeque::from([(root.to_owned(), Vec::new(), Vec::new())]);
    let mut is_complete = true;
    for _ in 0..PATHS {
        let Some((path, route, mut outer)) = pending.pop_front() else { return is_complete };
        let Some(found) = find(&route) else {
            is_complete = false;
            continue;
        };
        if !visit(&path, &route, &found) {
            return false;
        }
        // A recursive type is described once.
        if outer.contains(&found.visitor) {
            is_complete = false;
            continue;
        }
        outer.push(found.visitor);
        for (index, child) in found.children.iter().enumerate() {
            pending.push_back((
                format!("{path}{child}"),
                [&route[..], &[index]].concat(),
                outer.clone(),
            ));
        }
    }
    false
}

pub(super) fn run<T: DeserializeOwned>(
    route: &[usize],
    omitted: Option<usize>,
    sample: Sample,
) -> Option<Found> {
    run_unfiltered::<T>(route, omitted, sample).filter(|found| !found.is_loose)
}

fn run_unfiltered<T: DeserializeOwned>(
    route: &[usize],
    omitted: Option<usize>,
    sample: Sample,
) -> Option<Found> {
    run_with(route, omitted, sample, |probe| T::deserialize(probe).is_ok())
}

fn run_with(
    route: &[usize],
    omitted: Option<usize>,
    sample: Sample,
    deserialize: fn(Probe<'_>) -> bool,
) -> Option<Found> {
    let mut found = None;
    let origin = Origin::default();
    let probe = Probe { route, found: &mut found, depth: 0, cbor: false, omitted, sample, origin };
    // A run always ends in an error. A panic leaves its path undescribed.
    let _ = TypeProbe.catch(|| deserialize(probe));
    found
}

/// The deserializer call that a type made at the field that is being probed.
pub(super) struct Found {
    pub(super) shape: Shape,
    /// The name of each field, element or variant, as a segment of a schema path.
    pub(super) children: Vec<String>,
    /// The name of the visitor, which identifies the type that made the call.
    pub(super) visitor: &'static str,
    /// True for a struct with named fields.
    pub(super) is_struct: bool,
    pub(super) origin: Origin,
    /// True if a struct in CBOR decoded from placeholders for all fields but the omitted one.
    decodes: bool,
    /// True if the part accepts several kinds of CBOR values, so that schemas leave it out. A map
    /// may become a struct, and a struct with a flattened field is a map.
    is_loose: bool,
}

/// What the way to a part has shown about it.
#[derive(Clone, Copy, Default)]
pub(super) struct Origin {
    /// Identifies the last field or variant on the route. Its aliases have the same key.
    pub(super) key: Option<u64>,
    /// The Rust type of the last element of a tuple, sequence or map on the route.
    pub(super) element: &'static str,
}

/// A deserializer that follows `route`, the index of the part to enter at each level.
struct Probe<'a> {
    route: &'a [usize],
    found: &'a mut Option<Found>,
    depth: usize,
    /// True inside `Cbor`, where only the kinds of CBOR values have to match.
    cbor: bool,
    /// The field to leave out of a struct in CBOR at the end of the route.
    omitted: Option<usize>,
    /// For the elements of a tuple or map that precede the one on the route.
    sample: Sample,
    origin: Origin,
}

impl<'a> Probe<'a> {
    /// Records the deserializer call if this is the field being probed. Otherwise returns the index
    /// of the child to descend into, and the probe for it.
    fn enter(
        self,
        visitor: &'static str,
        request: impl FnOnce() -> (Shape, Vec<String>),
    ) -> Result<(usize, Self), Stop> {
        let Some((index, route)) = self.route.split_first() else {
            let (shape, children) = request();
            self.record(shape, children, visitor);
            return Err(Stop);
        };
        Ok((*index, Self { route, ..self }.deeper()?))
    }

    fn record(self, shape: Shape, children: Vec<String>, visitor: &'static str) -> &'a mut Found {
        let is_struct = matches!(&shape, Shape::Other(text) if text.starts_with(STRUCT));
        let is_loose =
            self.cbor && matches!(&shape, Shape::Other(name) if LOOSE.contains(&&**name));
        let origin = self.origin;
        self.found.insert(Found {
            shape,
            children,
            visitor,
            is_struct,
            origin,
            decodes: false,
            is_loose,
        })
    }

    fn deeper(self) -> Result<Self, Stop> {
        if self.depth < DEPTH { Ok(Self { depth: self.depth + 1, ..self }) } else { Err(Stop) }
    }

    /// Records a type that has no fields or elements.
    fn leaf<T>(self, name: &str) -> Result<T, Stop> {
        self.enter_leaf(name, type_name::<T>()).and(Err(Stop))
    }

    fn enter_leaf(self, name: &str, visitor: &'static str) -> Result<(), Stop> {
        let name = match name {
            _ if !self.cbor || LOOSE.contains(&name) => name,
            "string" | "char" => TEXT,
            "f32" | "f64" => "float",
            "bool" => name,
            _ => "integer",
        };
        self.enter(visitor, || other(name, &[])).map(drop)
    }

    fn enter_struct(self, fields: Names, visitor: &'static str) -> Result<Named<'a>, Stop> {
        let shape = || Shape::Other(format!("{STRUCT} {{ {} }}", fields.join(", ")));
        let (index, probe) = self.enter(visitor, || (shape(), field_segments(fields)))?;
        Ok(Named(fields.get(index).ok_or(Stop)?, Some(probe)))
    }

    fn placeholders(&self, fields: Names) -> PlaceholderFields {
        let given = fields.iter().enumerate().filter(|(at, _)| Some(*at) != self.omitted);
        PlaceholderFields(Vec::from_iter(given.map(|(_, field)| *field)).into_iter())
    }

    fn record_cbor_struct(self, fields: Names, visitor: &'static str, decodes: bool) {
        let names = fields.iter().map(|&field| field.into()).collect();
        let shape = Shape::Fields { names, required: Vec::new() };
        self.record(shape, field_segments(fields), visitor).decodes = decodes;
    }
}

type Names = &'static [&'static str];

const STRUCT: &str = "struct";
const ANY: &str = "any";
const LOOSE: [&str; 4] = [ANY, "bytes", "()", "map"];
/// A name that no variant has.
const UNKNOWN: &str = "\0";
/// CBOR encodes a unit variant as its name.
const TEXT: &str = "string or enum";

fn other(name: &str, children: &[&str]) -> (Shape, Vec<String>) {
    (Shape::Other(name.into()), children.iter().map(|&child| child.into()).collect())
}

fn field_segments(fields: Names) -> Vec<String> {
    fields.iter().map(|field| format!(".{field}")).collect()
}

macro_rules! leaves {
    ($($method:ident $name:literal,)*) => {$(
        fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Stop> {
            self.leaf($name)
        }
    )*};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Stop;

    leaves! {
        deserialize_bool "bool", deserialize_char "char", deserialize_unit "()",
        deserialize_i8 "i8", deserialize_i16 "i16", deserialize_i32 "i32",
        deserialize_i64 "i64", deserialize_i128 "i128",
        deserialize_u8 "u8", deserialize_u16 "u16", deserialize_u32 "u32",
        deserialize_u64 "u64", deserialize_u128 "u128",
        deserialize_f32 "f32", deserialize_f64 "f64",
        deserialize_str "string", deserialize_string "string",
        deserialize_bytes "bytes", deserialize_byte_buf "bytes",
        deserialize_any "any", deserialize_identifier "any", deserialize_ignored_any "any",
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: V,
    ) -> Result<V::Value, Stop> {
        self.leaf("()")
    }

    /// A newtype is encoded as its content.
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        if name == CBOR {
            let (_, content) = self.enter(type_name::<V>(), || other("Cbor", &[".0"]))?;
            return visitor.visit_newtype_struct(Self { cbor: true, ..content });
        }
        visitor.visit_newtype_struct(self.deeper()?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        if self.cbor {
            return visitor.visit_some(self.deeper()?);
        }
        visitor.visit_some(self.enter(type_name::<V>(), || other("option", &["?"]))?.1)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_seq(Parts::new(self.enter(type_name::<V>(), || other("sequence", &["[]"]))?))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_map(Parts::new(
            self.enter(type_name::<V>(), || other("map", &["[key]", "[value]"]))?,
        ))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        // Serde's tuples have up to 16 elements; anything longer is an array of one type.
        let children = || (0..if len > 16 { 1 } else { len }).map(|at| format!(".{at}")).collect();
        let name = if self.cbor { "sequence".into() } else { format!("tuple of {len}") };
        let request = || (Shape::Other(name), children());
        visitor.visit_seq(Parts::new(self.enter(type_name::<V>(), request)?))
    }

    deserializer_defaults!();

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        if self.cbor && self.route.is_empty() {
            let decodes = visitor.visit_map(self.placeholders(fields)).is_ok();
            self.record_cbor_struct(fields, type_name::<V>(), decodes);
            return Err(Stop);
        }
        visitor.visit_map(self.enter_struct(fields, type_name::<V>())?)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        let cbor = self.cbor;
        let (index, probe) = self.enter(type_name::<V>(), || {
            let names = variants.iter().map(|&variant| variant.into()).collect();
            let shape = if cbor { Shape::Other(TEXT.into()) } else { Shape::Enum(names) };
            (shape, variants.iter().map(|variant| format!("::{variant}")).collect())
        })?;
        visitor.visit_enum(Named(variants.get(index).unwrap_or(&UNKNOWN), Some(probe)))
    }
}

/// Yields the elements of a sequence, tuple or map: placeholders, then the element being probed.
struct Parts<'a> {
    before: usize,
    probe: Option<Probe<'a>>,
}

impl<'a> Parts<'a> {
    const fn new((before, probe): (usize, Probe<'a>)) -> Self {
        Self { before, probe: Some(probe) }
    }

    fn next<'de, T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Stop> {
        if let Some(before) = self.before.checked_sub(1) {
            self.before = before;
            return placeholder(seed, self.probe.as_ref().ok_or(Stop)?.sample);
        }
        let mut probe = self.probe.take().ok_or(Stop)?;
        probe.origin.element = type_name::<T::Value>();
        seed.deserialize(probe)
    }
}

impl<'de> SeqAccess<'de> for Parts<'_> {
    type Error = Stop;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Stop> {
        self.next(seed).map(Some)
    }
}

impl<'de> MapAccess<'de> for Parts<'_> {
    type Error = Stop;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Stop> {
        self.next(seed).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Stop> {
        self.next(seed)
    }
}

/// A struct with a placeholder for each of these fields.
struct PlaceholderFields(vec::IntoIter<&'static str>);

impl<'de> MapAccess<'de> for PlaceholderFields {
    type Error = Stop;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Stop> {
        self.0.next().map(|field| seed.deserialize(field.into_deserializer())).transpose()
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Stop> {
        placeholder(seed, Sample::default())
    }
}

/// Yields only the struct field or enum variant that is being probed.
struct Named<'a>(&'static str, Option<Probe<'a>>);

impl Named<'_> {
    /// Passes the name to the type, and notes which of its fields or variants that selects.
    fn identify<'de, K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<K::Value, Stop> {
        let value = seed.deserialize(self.0.into_deserializer())?;
        let variant = mem::discriminant(&value);
        self.note_key(type_name::<K::Value>(), &|mut hasher| variant.hash(&mut hasher));
        Ok(value)
    }

    fn note_key(&mut self, identifier: &str, hash: &dyn Fn(&mut dyn Hasher)) {
        let mut hasher = DefaultHasher::new();
        hash(&mut hasher);
        if let Some(probe) = &mut self.1 {
            // Only the identifiers of serde's derive are known to be enums with one variant per position.
            probe.origin.key = identifier.ends_with("::__Field").then(|| hasher.finish());
        }
    }
}

impl<'de> MapAccess<'de> for Named<'_> {
    type Error = Stop;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Stop> {
        self.identify(seed).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Stop> {
        seed.deserialize(self.1.take().ok_or(Stop)?)
    }
}

impl<'de, 'a> EnumAccess<'de> for Named<'a> {
    type Error = Stop;
    type Variant = Probe<'a>;

    fn variant_seed<V: DeserializeSeed<'de>>(
        mut self,
        seed: V,
    ) -> Result<(V::Value, Probe<'a>), Stop> {
        Ok((self.identify(seed)?, self.1.ok_or(Stop)?))
    }
}

impl<'de> VariantAccess<'de> for Probe<'_> {
    type Error = Stop;

    fn unit_variant(self) -> Result<(), Stop> {
        self.leaf("()")
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Stop> {
        seed.deserialize(self)
    }

    variant_defaults!();
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;
    use crate::Cbor;

    #[derive(Deserialize)]
    #[expect(dead_code, reason = "only the structure is used")]
    struct Order<T> {
        note: Cbor<String>,
        tree: Tree<T>,
    }

    #[derive(Deserialize)]
    #[expect(dead_code, reason = "only the structure is used")]
    enum Tree<T> {
        Fork(Box<Self>, Vec<Self>),
        Leaf { by: Option<BTreeMap<String, (u8, T)>> },
    }

    #[derive(Deserialize)]
    #[expect(dead_code, reason = "only the structure is used")]
    struct Cents(u64);

    fn schema<T: DeserializeOwned>() -> Schema {
        let mut schema = Schema::default();
        describe::<T>("value", &mut schema);
        schema
    }

    #[test]
    fn grp_80_a_difference_is_found_after_cbor_and_recursion() {
        let (old, new) = (schema::<Order<u32>>(), schema::<Order<u64>>());
        let message = new.mismatch(&old).unwrap().explain("on disk");
        let expected = "`value.tree::Leaf.by?[value].1` is `u64` in this program but `u32` on disk";
        assert!(message.contains(expected), "{message}");
        assert_eq!(new, schema::<Order<Cents>>());
    }

    #[test]
    fn grp_80_a_cbor_type_may_change_while_old_values_decode() {
        macro_rules! account {
            ($($field:tt)*) => {{
                #[derive(Deserialize)]
                #[expect(dead_code, reason = "only the structure is used")]
                struct Account { $($field)* }
                schema::<Cbor<Account>>()
            }};
        }
        let stored = account!(cents: u32, owner: String);
        for compatible in [
            account!(owner: Option<String>, cents: u64),
            account!(cents: u32, note: Option<u8>, #[serde(default)] frozen: bool),
            account!(cents: u32, #[serde(alias = "owner")] name: String),
            account!(cents: u32, #[serde(flatten)] rest: BTreeMap<String, String>),
        ] {
            assert_eq!(compatible.mismatch(&stored), None);
        }
        for (incompatible, expected) in [
            (account!(cents: String), "`value.0.cents` is `string or enum`"),
            (account!(cents: u32, frozen: bool), "frozen (no default)"),
        ] {
            let message = incompatible.mismatch(&stored).unwrap().explain("on disk");
            assert!(message.contains(expected), "{message}");
        }
    }
}
