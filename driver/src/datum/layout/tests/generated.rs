//! Compares the verdict on random changes of random types with what the decoder then reads.
//!
//! A type is data here. Its `Deserialize` makes the calls that a derived one would, so that the real
//! probe and the real decoder run.

use std::{cell::RefCell, collections::BTreeMap, fmt};

use mosaik_proto::{internal::Layout, rng::Rng};
use mosaik_testkit::seeds;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, DeserializeSeed, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor},
    ser::SerializeTuple,
};

use crate::Datum;

type Name = &'static str;

/// Each number and variant has an id, which stays the same when it is moved, renamed or converted.
#[derive(Clone, Debug)]
enum Type {
    Number { id: u32, kind: Name },
    Struct(Vec<(Name, Self)>),
    Enum(Vec<(Name, u32, Self)>),
    List(Box<Self>),
    Newtype(Box<Self>),
}

/// What a value means: the ids of its variants and numbers, with the numbers that it has for each.
type Meaning = BTreeMap<u32, Vec<i64>>;

enum Value {
    Number(Name, i64),
    Fields(Vec<Self>),
    Variant(u32, Box<Self>),
    List(Vec<Self>),
}

const KINDS: [Name; 8] = ["u8", "i8", "u32", "u64", "i32", "i64", "f32", "f64"];

struct Source {
    rng: Rng,
    last_id: u32,
}

impl Source {
    fn below(&mut self, bound: usize) -> usize {
        self.rng.below(bound as u64) as usize
    }

    fn id(&mut self) -> u32 {
        self.last_id += 1;
        self.last_id
    }

    fn name(&mut self) -> Name {
        format!("n{}", self.id()).leak()
    }

    fn new_type(&mut self, depth: usize) -> Type {
        let parts = 0..2 + self.below(2);
        match if depth == 0 { 0 } else { self.below(6) } {
            0 => Type::Number { id: self.id(), kind: KINDS[self.below(KINDS.len())] },
            1 | 2 => Type::Struct(parts.map(|_| (self.name(), self.new_type(depth - 1))).collect()),
            3 | 4 => Type::Enum(
                parts.map(|_| (self.name(), self.id(), self.new_type(depth - 1))).collect(),
            ),
            _ => Type::List(Box::new(self.new_type(depth - 1))),
        }
    }

    /// Changes one random place of the type.
    fn change(&mut self, of: &mut Type) {
        let choice = self.below(10);
        let [a, b] = [self.below(2), self.below(2)];
        match (of, choice) {
            (of, 0) => *of = Type::Newtype(Box::new(of.clone())),
            (of, 1) => *of = Type::Struct(vec![(self.name(), of.clone())]),
            (Type::Number { kind, .. }, _) => *kind = KINDS[self.below(KINDS.len())],
            (Type::Struct(fields), 2) => fields[a].0 = self.name(),
            (Type::Struct(fields), 3 | 4) => fields.swap(a, b),
            (Type::Struct(fields), _) => self.change(&mut fields[a].1),
            (Type::Enum(variants), 2) => variants[a].0 = self.name(),
            (Type::Enum(variants), 3) => variants.swap(a, b),
            (Type::Enum(variants), 4 | 5) => {
                let at = self.below(variants.len() + 1);
                variants.insert(at, (self.name(), self.id(), self.new_type(1)));
            }
            (Type::Enum(variants), _) => self.change(&mut variants[a].2),
            (Type::List(inner) | Type::Newtype(inner), _) => self.change(inner),
        }
    }

    fn value(&mut self, of: &Type, meaning: &mut Meaning) -> Value {
        match of {
            Type::Number { id, kind } => {
                let number = self.below(256) as i64 - if kind.starts_with('u') { 0 } else { 128 };
                meaning.entry(*id).or_default().push(number);
                Value::Number(kind, number)
            }
            Type::Struct(fields) => {
                Value::Fields(fields.iter().map(|(_, of)| self.value(of, meaning)).collect())
            }
            Type::Enum(variants) => {
                let at = self.below(variants.len());
                meaning.entry(variants[at].1).or_default().push(0);
                Value::Variant(at as u32, Box::new(self.value(&variants[at].2, meaning)))
            }
            Type::List(of) => Value::List((0..2).map(|_| self.value(of, meaning)).collect()),
            Type::Newtype(of) => self.value(of, meaning),
        }
    }
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            &Self::Number(kind, number) => match kind {
                "u8" => to.serialize_u8(number as u8),
                "i8" => to.serialize_i8(number as i8),
                "u32" => to.serialize_u32(number as u32),
                "u64" => to.serialize_u64(number as u64),
                "i32" => to.serialize_i32(number as i32),
                "i64" => to.serialize_i64(number),
                "f32" => to.serialize_f32(number as f32),
                _ => to.serialize_f64(number as f64),
            },
            Self::Fields(fields) => {
                let mut tuple = to.serialize_tuple(fields.len())?;
                fields.iter().try_for_each(|field| tuple.serialize_element(field))?;
                tuple.end()
            }
            Self::Variant(at, value) => to.serialize_newtype_variant("", *at, "", value),
            Self::List(values) => to.collect_seq(values),
        }
    }
}

/// Reads a value of a type, and records its meaning. The probe takes a second visit to the same
/// visitor for recursion, so each level has a visitor type of its own.
#[derive(Clone, Copy)]
struct Reader<'a, L>(&'a Type, &'a RefCell<Meaning>, L);

trait Level: Copy + Default {
    type Next: Level;
}

#[derive(Clone, Copy, Default)]
struct Depth<const N: u8>;

macro_rules! levels {
    ($($level:literal $next:literal,)*) => {$(
        impl Level for Depth<$level> {
            type Next = Depth<$next>;
        }
    )*};
}
levels!(0 1, 1 2, 2 3, 3 4, 4 5, 5 5,);

impl<'a, L: Level> Reader<'a, L> {
    fn of(self, inner: &'a Type) -> Reader<'a, L::Next> {
        Reader(inner, self.1, L::Next::default())
    }

    fn note(self, id: u32, number: i64) {
        self.1.borrow_mut().entry(id).or_default().push(number);
    }
}

impl<'de, L: Level> DeserializeSeed<'de> for Reader<'_, L> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        match self.0 {
            Type::Number { id, kind } => {
                let number = match *kind {
                    "u8" => u8::deserialize(from)?.into(),
                    "i8" => i8::deserialize(from)?.into(),
                    "u32" => u32::deserialize(from)?.into(),
                    "u64" => u64::deserialize(from)? as i64,
                    "i32" => i32::deserialize(from)?.into(),
                    "i64" => i64::deserialize(from)?,
                    "f32" => f32::deserialize(from)? as i64,
                    _ => f64::deserialize(from)? as i64,
                };
                self.note(*id, number);
                Ok(())
            }
            Type::Struct(fields) => from.deserialize_struct(
                "",
                Vec::from_iter(fields.iter().map(|it| it.0)).leak(),
                self,
            ),
            Type::Enum(variants) => from.deserialize_enum(
                "",
                Vec::from_iter(variants.iter().map(|it| it.0)).leak(),
                self,
            ),
            Type::List(_) => from.deserialize_seq(self),
            Type::Newtype(_) => from.deserialize_newtype_struct("", self),
        }
    }
}

impl<'de, L: Level> Visitor<'de> for Reader<'_, L> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        let Type::Newtype(inner) = self.0 else { unreachable!() };
        self.of(inner).deserialize(from)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<(), A::Error> {
        match self.0 {
            Type::Struct(fields) => {
                fields.iter().try_for_each(|(_, of)| seq.next_element_seed(self.of(of)).map(drop))
            }
            Type::List(of) => {
                while seq.next_element_seed(self.of(of))?.is_some() {}
                Ok(())
            }
            _ => unreachable!(),
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let Type::Struct(fields) = self.0 else { unreachable!() };
        let names = Vec::from_iter(fields.iter().map(|it| it.0));
        let at = map.next_key_seed(Position(&names))?.expect("the probe names a field");
        map.next_value_seed(self.of(&fields[at].1))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, data: A) -> Result<(), A::Error> {
        let Type::Enum(variants) = self.0 else { unreachable!() };
        let names = Vec::from_iter(variants.iter().map(|it| it.0));
        let (at, content) = data.variant_seed(Position(&names))?;
        self.note(variants[at].1, 0);
        content.newtype_variant_seed(self.of(&variants[at].2))
    }
}

/// Reads the identifier of a field or variant.
struct Position<'a>(&'a [Name]);

impl<'de> DeserializeSeed<'de> for Position<'_> {
    type Value = usize;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<usize, D::Error> {
        from.deserialize_identifier(self)
    }
}

impl Visitor<'_> for Position<'_> {
    type Value = usize;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "one of {:?}", self.0)
    }

    fn visit_u64<E: de::Error>(self, at: u64) -> Result<usize, E> {
        Some(at as usize).filter(|at| *at < self.0.len()).ok_or_else(|| E::custom("no such index"))
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<usize, E> {
        self.0.iter().position(|it| *it == name).ok_or_else(|| E::custom("no such name"))
    }
}

thread_local! {
    /// The type that [`Current`] stands for.
    static CURRENT: RefCell<Option<Type>> = const { RefCell::new(None) };
}

#[derive(Serialize)]
struct Current(Meaning);

impl<'de> Deserialize<'de> for Current {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let of = CURRENT.with_borrow(Clone::clone).expect("a type is set");
        let meaning = RefCell::default();
        Reader(&of, &meaning, Depth::<0>).deserialize(from)?;
        Ok(Self(meaning.into_inner()))
    }
}

fn layout(of: &Type) -> Layout {
    CURRENT.set(Some(of.clone()));
    Current::layout("item")
}

#[test]
fn wire_09_a_change_is_refused_exactly_if_old_values_are_not_read_as_written() {
    let mut verdicts = [0; 2];
    for seed in seeds::sweep(0..400, 20_000) {
        let mut source = Source { rng: seeds::rng(seed), last_id: 0 };
        let old = source.new_type(3);
        let mut new = old.clone();
        source.change(&mut new);
        let layouts = [layout(&old), layout(&new)];
        let recorded = super::unmarked(&layouts[0]);
        let is_refused = layouts[1].misreading(&recorded).is_some();
        assert_eq!(recorded.misreading(&layouts[1]).is_some(), is_refused, "seed {seed}");
        let is_accepted = layouts[1].misreading(&layouts[0]).is_none();
        assert_eq!(layouts[0].misreading(&layouts[1]).is_none(), is_accepted, "seed {seed}");
        assert!(!(is_accepted && is_refused), "seed {seed}: the strict rule refuses less");

        let is_always_right = (0..400).all(|_| {
            let mut written = Meaning::new();
            let bytes = postcard::to_vec(&source.value(&old, &mut written)).unwrap();
            Current::decode(&bytes).is_ok_and(|read| read.0 == written)
        });
        assert_eq!(is_refused, !is_always_right, "seed {seed}:\n{old:?}\n{new:?}");
        verdicts[usize::from(is_refused)] += 1;
    }
    assert!(verdicts.iter().all(|count| *count > 0), "{verdicts:?}");
}
