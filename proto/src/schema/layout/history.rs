//! The layouts that the commands in a group's log may have (GRP-85).

use alloc::{format, string::String, vec::Vec};
use core::fmt;

use serde::{Deserialize, Serialize};

use super::{INCOMPATIBLE, Layout, Misreading, Schema};
use crate::{limits, wire};

/// The layout of a program's commands, followed by those of earlier programs and of other members
/// that it does not cover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayoutHistory(Vec<Layout>);

impl LayoutHistory {
    /// The maximum size in bytes of one encoded layout.
    const LAYOUT_BYTES: usize = 16 + limits::SCHEMA_BYTES;
    /// The maximum size in bytes of the encoding.
    pub(crate) const BYTES: usize = 1 + limits::COMMAND_LAYOUTS * Self::LAYOUT_BYTES;

    /// Begins with the layout of this program. Returns `None` if that is unknown.
    #[must_use]
    pub fn new(own: &Layout) -> Option<Self> {
        (!own.is_empty()).then(|| Self([own.clone()].into()))
    }

    /// Decodes a peer's layouts. Each is bounded, because it may be sent on.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let fits = |layout: &Layout| wire::encode(layout).len() <= Self::LAYOUT_BYTES;
        let layouts: Vec<Layout> = wire::decode(bytes).ok()?;
        let is_valid = (1..=limits::COMMAND_LAYOUTS).contains(&layouts.len());
        (is_valid && layouts.iter().all(fits)).then_some(Self(layouts))
    }

    /// Reverses [`to_schema`](Self::to_schema).
    #[must_use]
    pub fn from_schema(packed: &Schema) -> Self {
        let unpack = |at: usize| {
            let prefix = format!("{at} ");
            let mut schema = Schema::default();
            for (path, shape) in &packed.shapes {
                if let Some(path) = path.strip_prefix(&prefix) {
                    schema.insert(path.into(), shape.clone());
                }
            }
            Some(Layout(schema)).filter(|layout| !layout.is_empty())
        };
        Self((0..limits::COMMAND_LAYOUTS).map_while(unpack).collect())
    }

    /// Packs the layouts into one schema, the form that stores and backups keep.
    #[must_use]
    pub fn to_schema(&self) -> Schema {
        let mut packed = Schema::default();
        for (at, Layout(schema)) in self.0.iter().enumerate() {
            for (path, shape) in &schema.shapes {
                packed.shapes.insert(format!("{at} {path}"), shape.clone());
            }
        }
        packed
    }

    /// Adds the layouts of `other` that none of these covers, while there is room. Returns true if
    /// there were any. None is removed, so members that exchange their layouts come to an end.
    pub fn extend(&mut self, other: &Self) -> bool {
        let before = self.0.len();
        for layout in &other.0 {
            let covers = |known: &Layout| known == layout || known.covers(layout);
            if self.0.len() < limits::COMMAND_LAYOUTS && !self.0.iter().any(covers) {
                self.0.push(layout.clone());
            }
        }
        self.0.len() > before
    }

    /// Finds a command of `log` that this program would misread.
    #[must_use]
    pub fn misreading(&self, log: &Self) -> Option<Misreading> {
        let own = self.0.first()?;
        log.0.iter().find_map(|layout| own.misreading(layout))
    }

    /// GRP-87: explains why no command may pass between this member and `peer`, if either would
    /// misread the other's log.
    pub(crate) fn mismatch(&self, theirs: &Self, peer: impl fmt::Display) -> Option<String> {
        let difference = if let Some(misreading) = self.misreading(theirs) {
            misreading.explain(format!("on member {peer}"))
        } else {
            let Misreading { path, ours: there, theirs: here } = theirs.misreading(self)?;
            let text = format!("`{path}` is `{here}` in this member's log but `{there}`");
            format!("{INCOMPATIBLE}: {} on member {peer}", text.escape_debug())
        };
        Some(format!(
            "{difference}. No command passes between them, and the data is unchanged; deploy a \
             `Command` type that keeps its variants and fields in place, or migrate to a new \
             `signature`"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::Shape;

    fn commands(variants: &[&str]) -> LayoutHistory {
        let mut schema = Schema::default();
        let names = variants.iter().map(|&name| name.into()).collect();
        schema.insert("command".into(), Shape::Enum(names));
        LayoutHistory::new(&Layout(schema)).unwrap()
    }

    #[test]
    fn grp_85_layouts_are_bounded_and_survive_their_encodings() {
        let mut layouts = commands(&["A"]);
        for len in 2..2 * limits::COMMAND_LAYOUTS {
            let names: Vec<_> = (0..len).map(|at| format!("V{at}")).collect();
            let longer = commands(&Vec::from_iter(names.iter().map(String::as_str)));
            assert_eq!(layouts.extend(&longer), len <= limits::COMMAND_LAYOUTS);
            assert!(!layouts.extend(&longer));
        }
        assert_eq!(LayoutHistory::from_schema(&layouts.to_schema()), layouts);
        assert_eq!(LayoutHistory::decode(&wire::encode(&layouts)).as_ref(), Some(&layouts));
        layouts.0.push(Layout::default());
        assert_eq!(LayoutHistory::decode(&wire::encode(&layouts)), None);
    }
}
