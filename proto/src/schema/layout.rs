//! The structure of a type by position, and the changes of it that peers refuse (WIRE-09).
//!
//! Two layouts that are both marked as strict are compared by [`strict`]. This file has the rule for
//! a layout without that mark, which stored logs keep: both types are flattened into the sequences
//! of parts that are written, and only a moved name or a number with another encoding is refused.

pub(crate) mod history;
mod strict;

use alloc::{format, string::String, vec::Vec};
use core::{fmt, ops::Range};

use serde::{Deserialize, Serialize};

use super::{INCOMPATIBLE, Schema, Shape};

/// Bounds a comparison, since a peer's layout can describe a type of any size.
const STEPS_MAX: usize = 16 * 1024;
const DEPTH_MAX: usize = 32;
/// Longer tuples are arrays, of which a schema describes only the first element.
const TUPLE_MAX: usize = 16;

/// The schema of one type, by position. It is empty if the structure of the type is unknown.
///
/// Unlike in the schema of a collection, every struct is a [`Shape::Fields`], a name is joined with
/// its aliases by `|`, and neither the content of a `Cbor` nor a variant with `serde(other)` is listed.
/// A strict layout also has the paths [`STRICT`](Self::STRICT) and [`NOTE`](Self::NOTE).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout(Schema);

/// The first place at which one of two types would read a value of the other as a different value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Misreading {
    path: String,
    ours: Shape,
    theirs: Shape,
}

impl Layout {
    /// Follows the root in the path that marks a layout as strict.
    pub const STRICT: &str = "!";
    /// Follows the path of an enum to list its `serde(other)` variant, and that of a tuple or map to
    /// list the Rust types of its elements. A tuple without it is an array.
    pub const NOTE: &str = "#";

    /// Wraps a schema that has one root, and follows the conventions of a layout.
    #[must_use]
    pub const fn new(schema: Schema) -> Self {
        Self(schema)
    }

    /// Returns true if nothing is known about the type, so that it is compatible with every other.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.shapes.is_empty()
    }

    /// WIRE-09: finds a change after which a value may be read as another one.
    #[must_use]
    pub fn misreading(&self, theirs: &Self) -> Option<Misreading> {
        if self.0.is_strict() && theirs.0.is_strict() {
            return strict::compare(&self.0, &theirs.0).err();
        }
        self.compare(theirs).err()
    }

    /// Returns true if nothing is misread, and each enum has all positions that it has in `earlier`.
    /// This layout can then stand for both.
    #[must_use]
    pub fn covers(&self, earlier: &Self) -> bool {
        let keeps_rule =
            !earlier.0.is_strict() || self.0.is_strict() && self.misreading(earlier).is_none();
        let is_whole = || self.compare(earlier) == Ok(Coverage::Whole);
        earlier.is_empty() || !self.is_empty() && keeps_rule && is_whole()
    }

    fn compare(&self, theirs: &Self) -> Result<Coverage, Misreading> {
        let root = |layout: &Self| Vec::from_iter(layout.0.root().cloned());
        let mut comparison = Comparison {
            ours: &self.0,
            theirs: &theirs.0,
            steps_left: STEPS_MAX,
            coverage: Coverage::Whole,
        };
        comparison.sequences(root(self), root(theirs), 0)?;
        Ok(comparison.coverage)
    }
}

impl Schema {
    /// The root is a prefix of every other path.
    fn root(&self) -> Option<&String> {
        self.shapes.keys().next()
    }

    fn is_strict(&self) -> bool {
        self.root().is_some_and(|it| self.shapes.contains_key(&format!("{it}{}", Layout::STRICT)))
    }

    fn note(&self, path: &str) -> &[String] {
        let note = self.shapes.get(&format!("{path}{}", Layout::NOTE));
        if let Some(Shape::Enum(names)) = note { names } else { &[] }
    }

    /// Returns the path that describes an element of a tuple or an array.
    fn element(&self, path: &str, at: usize, len: usize) -> String {
        let is_array = len > TUPLE_MAX || self.is_strict() && self.note(path).is_empty();
        format!("{path}.{}", if is_array { 0 } else { at })
    }
}

impl Misreading {
    /// Describes the difference, without advice. `place` is where the other type is, such as "on disk".
    #[must_use]
    pub fn explain(&self, place: impl fmt::Display) -> String {
        let Self { path, ours, theirs } = self;
        // The names of the other type come from a peer.
        let theirs = format!("{theirs}");
        let theirs = theirs.escape_debug();
        format!("{INCOMPATIBLE}: `{path}` is `{ours}` in this program but `{theirs}` {place}")
    }

    fn new(path: &str, ours: &Shape, theirs: &Shape) -> Self {
        Self { path: path.into(), ours: ours.clone(), theirs: theirs.clone() }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Coverage {
    Whole,
    /// Their type has a variant beyond ours, or a part that cannot be compared with ours.
    Partial,
}

struct Comparison<'a> {
    ours: &'a Schema,
    theirs: &'a Schema,
    steps_left: usize,
    coverage: Coverage,
}

impl Comparison<'_> {
    /// Compares the values at these paths, which are written one after the other.
    fn sequences(
        &mut self,
        ours: Vec<String>,
        theirs: Vec<String>,
        depth: usize,
    ) -> Result<(), Misreading> {
        let ours = Flat::new(self.ours, ours, depth, &mut self.steps_left);
        let theirs = Flat::new(self.theirs, theirs, depth, &mut self.steps_left);
        // A part that is not described may have any length, which hides all later positions.
        let pairs = || ours.parts.iter().zip(&theirs.parts);
        let known = pairs().position(|(a, b)| a.shape.is_none() || b.shape.is_none());
        let is_whole = match known {
            Some(known) => theirs.parts[known..].iter().all(|part| part.shape.is_none()),
            None => ours.parts.len() == theirs.parts.len(),
        };
        if !is_whole {
            self.coverage = Coverage::Partial;
        }
        let known = known.unwrap_or(usize::MAX);
        ours.find_moved_field(&theirs, known, &mut self.steps_left)?;
        pairs().take(known).try_for_each(|(ours, theirs)| self.parts(ours, theirs, depth + 1))
    }

    fn parts(
        &mut self,
        ours: &Part<'_>,
        theirs: &Part<'_>,
        depth: usize,
    ) -> Result<(), Misreading> {
        let (Some(our_shape), Some(their_shape)) = (ours.shape, theirs.shape) else {
            return Ok(());
        };
        let misreading = || Err(Misreading::new(&ours.path, our_shape, their_shape));
        match (our_shape, their_shape) {
            (Shape::Enum(our_names), Shape::Enum(their_names)) => {
                if has_moved_variant(our_names, their_names, &mut self.steps_left) {
                    return misreading();
                }
                if their_names.len() > our_names.len() {
                    self.coverage = Coverage::Partial;
                }
                our_names.iter().zip(their_names).try_for_each(|(a, b)| {
                    let variant = |part: &Part<'_>, name| [format!("{}::{name}", part.path)].into();
                    self.sequences(variant(ours, a), variant(theirs, b), depth)
                })
            }
            (Shape::Other(a), Shape::Other(b)) => {
                if number(a).zip(number(b)).is_some_and(|(a, b)| a != b) {
                    return misreading();
                }
                if a != b && (number(a).is_none() || number(b).is_none()) {
                    self.coverage = Coverage::Partial;
                }
                if (a == "option") != (b == "option") {
                    return Ok(());
                }
                self.sequences(content(&ours.path, a), content(&theirs.path, b), depth)
            }
            _ => {
                self.coverage = Coverage::Partial;
                Ok(())
            }
        }
    }
}

/// Values in the order in which they are written.
#[derive(Default)]
struct Flat<'a> {
    parts: Vec<Part<'a>>,
    structs: Vec<Struct<'a>>,
}

/// A value that is neither a struct nor a tuple.
struct Part<'a> {
    path: String,
    /// `None` if the schema does not describe it.
    shape: Option<&'a Shape>,
}

struct Struct<'a> {
    path: String,
    shape: &'a Shape,
    depth: usize,
    /// The positions of its parts.
    span: Range<usize>,
    fields: Vec<Field<'a>>,
}

/// A name or alias, and the position at which its field begins.
type Field<'a> = (&'a str, usize);

impl<'a> Flat<'a> {
    fn new(schema: &'a Schema, paths: Vec<String>, depth: usize, steps_left: &mut usize) -> Self {
        let mut flat = Self::default();
        for path in paths {
            flat.add(schema, path, depth, steps_left);
        }
        flat
    }

    fn add(&mut self, schema: &'a Schema, path: String, depth: usize, steps_left: &mut usize) {
        let may_descend = spend(steps_left, 1 + path.len() / 64) && depth < DEPTH_MAX;
        let shape = schema.shapes.get(&path).filter(|_| may_descend);
        match shape {
            Some(Shape::Other(kind)) if kind == "()" => {}
            Some(Shape::Other(kind)) if let Some(len) = tuple_len(kind) => {
                for at in 0..len {
                    if *steps_left == 0 {
                        return self.parts.push(Part { path, shape: None });
                    }
                    self.add(schema, schema.element(&path, at, len), depth + 1, steps_left);
                }
            }
            Some(shape @ Shape::Fields { names, .. }) if spend(steps_left, count(names)) => {
                let start = self.parts.len();
                let mut fields = Vec::new();
                for name in names {
                    let position = self.parts.len();
                    self.add(schema, format!("{path}.{name}"), depth + 1, steps_left);
                    // A field without content can be anywhere.
                    if self.parts.len() > position {
                        fields.extend(name.split('|').map(|alias| (alias, position)));
                    }
                }
                let span = start..self.parts.len();
                self.structs.push(Struct { path, shape, depth, span, fields });
            }
            Some(Shape::Fields { .. }) => self.parts.push(Part { path, shape: None }),
            _ => self.parts.push(Part { path, shape }),
        }
    }

    /// Fails if two structs that correspond have one name at different positions, of which one is
    /// before `known`.
    fn find_moved_field(
        &self,
        theirs: &Self,
        known: usize,
        steps_left: &mut usize,
    ) -> Result<(), Misreading> {
        if !spend(steps_left, self.field_count() * theirs.field_count() / 64) {
            return Ok(());
        }
        let their_twins = Vec::from_iter(theirs.structs.iter().map(|it| self.has_twin_of(it)));
        for ours in &self.structs {
            let has_twin = theirs.has_twin_of(ours);
            for (other, other_has_twin) in theirs.structs.iter().zip(&their_twins) {
                // A struct without a twin has been formed from fields of the one around it.
                let corresponds = ours.is_twin_of(other)
                    || !has_twin && other.contains(ours)
                    || !other_has_twin && ours.contains(other);
                let has_moved = |&(name, here): &Field<'_>| {
                    let there = other.fields.iter().find(|it| is_same_name(it.0, name));
                    // A struct can share a name with one that it contains.
                    there.is_some_and(|&(_, there)| {
                        here != there
                            && here.min(there) < known
                            && !theirs.has_field((name, here), steps_left)
                            && !self.has_field((name, there), steps_left)
                    })
                };
                if corresponds && ours.fields.iter().any(has_moved) {
                    return Err(Misreading::new(&ours.path, ours.shape, other.shape));
                }
            }
        }
        Ok(())
    }

    fn field_count(&self) -> usize {
        self.structs.iter().map(|it| 1 + it.fields.len()).sum()
    }

    fn has_twin_of(&self, other: &Struct<'_>) -> bool {
        self.structs.iter().any(|it| it.is_twin_of(other))
    }

    /// Also returns true once the steps are used up.
    fn has_field(&self, (name, position): Field<'_>, steps_left: &mut usize) -> bool {
        let mut fields = self.structs.iter().flat_map(|it| &it.fields);
        !spend(steps_left, 1 + self.field_count() / 64)
            || fields.any(|it| it.1 == position && is_same_name(it.0, name))
    }
}

impl Struct<'_> {
    /// A struct may have gained fields, or have been wrapped in another.
    const fn is_twin_of(&self, other: &Self) -> bool {
        self.span.start == other.span.start
            && (self.depth == other.depth || self.span.end == other.span.end)
    }

    const fn contains(&self, other: &Self) -> bool {
        self.span.start <= other.span.start && other.span.end <= self.span.end
    }
}

/// The paths of what follows the flag of an option or the length of a collection.
fn content(path: &str, kind: &str) -> Vec<String> {
    let suffixes: &[&str] = match kind {
        "option" => &["?"],
        "sequence" => &["[]"],
        "map" => &["[key]", "[value]"],
        _ => &[],
    };
    suffixes.iter().map(|suffix| format!("{path}{suffix}")).collect()
}

fn has_moved_variant(ours: &[String], theirs: &[String], steps_left: &mut usize) -> bool {
    let shares_name =
        |a: &str, b: &str| a.split('|').any(|name| b.split('|').any(|it| is_same_name(it, name)));
    // Most variants are unchanged, which one pass shows.
    let is_in_place = |at: usize| theirs.get(at).is_some_and(|other| *other == ours[at]);
    let their_count = count(theirs);
    let mut changed = (0..ours.len()).filter(|at| !is_in_place(*at));
    changed.any(|at| {
        let mut elsewhere = theirs.iter().enumerate().filter(|(other, _)| *other != at);
        spend(steps_left, 1 + count(&ours[at..=at]) * their_count / 64)
            && elsewhere.any(|(_, name)| shares_name(&ours[at], name))
    })
}

/// Ignores what `rename_all` changes.
fn is_same_name(a: &str, b: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = u8> {
        name.bytes().filter(|byte| !b"_-".contains(byte)).map(|byte| byte.to_ascii_lowercase())
    }
    letters(a).eq(letters(b))
}

/// How a number is written. Wider integers share an encoding, and fail to decode if they do not fit.
#[derive(PartialEq, Eq)]
enum Encoding {
    Byte,
    SignedByte,
    Varint,
    ZigzagVarint,
    Float,
    Double,
}

fn number(kind: &str) -> Option<Encoding> {
    Some(match kind {
        "u8" => Encoding::Byte,
        "i8" => Encoding::SignedByte,
        "u16" | "u32" | "u64" | "u128" => Encoding::Varint,
        "i16" | "i32" | "i64" | "i128" => Encoding::ZigzagVarint,
        "f32" => Encoding::Float,
        "f64" => Encoding::Double,
        _ => return None,
    })
}

fn tuple_len(kind: &str) -> Option<usize> {
    kind.strip_prefix("tuple of ")?.parse().ok()
}

/// Counts names with their aliases.
fn count(names: &[String]) -> usize {
    names.iter().map(|name| name.split('|').count()).sum()
}

/// Returns false once the steps are used up. What is left then counts as unknown.
const fn spend(steps_left: &mut usize, steps: usize) -> bool {
    *steps_left = steps_left.saturating_sub(steps);
    *steps_left > 0
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The driver's tests compare the layouts of real types.
    #[test]
    fn the_layout_of_an_enormous_type_is_compared_in_bounded_time() {
        let mut schema = Schema::default();
        let mut path = String::from("item");
        while schema.insert(path.clone(), Shape::Other(format!("tuple of {}", u32::MAX))) {
            path.push_str(".0");
        }
        let layout = Layout::new(schema);
        assert_eq!(layout.misreading(&layout), None);
    }
}
