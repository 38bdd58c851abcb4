//! The structure of the types that a group stores, and when two versions of them are compatible.

pub(crate) mod layout;
pub(crate) mod layouts;

use alloc::{collections::BTreeMap, format, string::String, vec::Vec};
use core::fmt;

use serde::{Deserialize, Serialize};

use crate::limits;

/// The structure of the types that a group stores. Its encoding is sent to members and kept on disk.
///
/// A schema may be incomplete: a path that only one of two schemas has is not compared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schema {
    /// The shapes by their paths, such as `value.owner.name`.
    shapes: BTreeMap<String, Shape>,
    /// An upper bound for the size of the encoded shapes.
    bytes: usize,
}

/// One level of a type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shape {
    /// An enum with these variants.
    Enum(Vec<String>),
    /// A struct encoded with its field names, so that fields can be added and removed.
    Fields {
        /// The names of all fields.
        names: Vec<String>,
        /// The fields without a default.
        required: Vec<String>,
    },
    /// Any other type, such as `u64` or `struct { id, name }`.
    Other(String),
}

/// The first path at which two schemas are incompatible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mismatch<'a> {
    path: &'a str,
    ours: &'a Shape,
    stored: &'a Shape,
}

impl Schema {
    /// Adds a shape. Returns false if that would exceed [`limits::SCHEMA_BYTES`].
    pub fn insert(&mut self, path: String, shape: Shape) -> bool {
        const LENGTH: usize = 4;
        let list = |names: &[String]| names.iter().map(|name| name.len() + LENGTH).sum::<usize>();
        let text = match &shape {
            Shape::Enum(variants) => list(variants),
            Shape::Fields { names, required } => list(names) + list(required) + LENGTH,
            Shape::Other(text) => text.len(),
        };
        let bytes = self.bytes.saturating_add(path.len() + text + 2 * LENGTH);
        let fits = bytes <= limits::SCHEMA_BYTES;
        if fits {
            self.bytes = bytes;
            self.shapes.insert(path, shape);
        }
        fits
    }

    /// The variants of each enum.
    pub fn enums(&self) -> impl Iterator<Item = &[String]> {
        self.shapes.values().filter_map(|shape| match shape {
            Shape::Enum(variants) => Some(&variants[..]),
            Shape::Fields { .. } | Shape::Other(_) => None,
        })
    }

    /// GRP-80: the reason why this schema must not open data of `stored`, if there is one.
    #[must_use]
    pub fn mismatch<'a>(&'a self, stored: &'a Self) -> Option<Mismatch<'a>> {
        self.shapes.iter().find_map(|(path, ours)| {
            let stored = stored.shapes.get(path)?;
            let compatible = match (ours, stored) {
                (Shape::Enum(ours), Shape::Enum(stored)) => {
                    ours.starts_with(stored) || stored.starts_with(ours)
                }
                (Shape::Fields { required, .. }, Shape::Fields { names, .. }) => {
                    required.iter().all(|field| names.contains(field))
                }
                _ => ours == stored,
            };
            (!compatible).then_some(Mismatch { path, ours, stored })
        })
    }

    /// Adds the variants and paths that only a compatible `other` has: the data may contain them.
    pub fn merge(&mut self, other: &Self) {
        for (path, shape) in &other.shapes {
            let wider = match (self.shapes.get(path), shape) {
                (Some(Shape::Enum(ours)), Shape::Enum(theirs)) => theirs.len() > ours.len(),
                (ours, _) => ours.is_none(),
            };
            if wider {
                self.shapes.insert(path.clone(), shape.clone());
            }
        }
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Enum(variants) => write!(f, "enum {{ {} }}", variants.join(", ")),
            Self::Fields { names, required } => {
                let field = |name: &String| {
                    format!("{name}{}", if required.contains(name) { " (no default)" } else { "" })
                };
                write!(f, "struct {{ {} }}", names.iter().map(field).collect::<Vec<_>>().join(", "))
            }
            Self::Other(text) => f.write_str(text),
        }
    }
}

impl Mismatch<'_> {
    /// Formats the error message for an operator. `place` describes where the data is, such as "on
    /// disk".
    #[must_use]
    pub fn explain(&self, place: impl fmt::Display) -> String {
        let Self { path, ours, stored } = self;
        format!(
            "{INCOMPATIBLE}: `{path}` is `{ours}` in this program but `{stored}` {place}. The \
             data is unchanged; deploy a compatible type, or migrate to a new collection"
        )
    }

    /// COL-53: formats the error of a collection whose name has data of the type `stored`.
    #[doc(hidden)]
    #[must_use]
    pub fn explain_name(opened: &str, stored: &str, place: &dyn fmt::Display) -> String {
        format!(
            "{INCOMPATIBLE}: `{opened}` is not created, because its name has data of `{stored}` in \
             {place}. The data is unchanged. If a type was renamed, use \
             `CollectionConfig::with_renamed_type`; otherwise migrate to a new name as \
             docs/guides/changing-types.md describes, or delete the old collection"
        )
    }
}

const INCOMPATIBLE: &str = "incompatible type change";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire;

    fn plans(variants: &[&str]) -> Schema {
        let mut schema = Schema::default();
        schema.insert("value".into(), Shape::Enum(variants.iter().map(|&it| it.into()).collect()));
        schema
    }

    #[test]
    fn grp_80_only_appended_variants_are_compatible() {
        let (old, new) = (plans(&["Free", "Paid"]), plans(&["Free", "Paid", "Trial"]));
        assert_eq!((old.mismatch(&new), new.mismatch(&old)), (None, None));
        let inserted = plans(&["Free", "Trial", "Paid"]);
        let message = inserted.mismatch(&old).unwrap().explain("on disk");
        assert!(message.contains("`enum { Free, Paid }` on disk"), "{message}");
    }

    #[test]
    fn grp_80_a_rollback_keeps_the_variants_in_use() {
        let mut stored = plans(&["Free", "Paid", "Trial"]);
        stored.merge(&plans(&["Free", "Paid"]));
        assert!(plans(&["Free", "Paid", "Gift"]).mismatch(&stored).is_some());
    }

    #[test]
    fn a_full_schema_fits_its_frame() {
        let mut schema = Schema::default();
        let mut paths = (0..).map(|number| format!("value.{number}"));
        while schema.insert(paths.next().unwrap(), Shape::Other("u8".into())) {}
        assert!(wire::encode(&schema).len() <= limits::SCHEMA_BYTES);
    }
}
