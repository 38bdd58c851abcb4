//! Derives the [`Layout`] of a type, which peers compare before they exchange its values (WIRE-09).

#[cfg(test)]
mod tests;

use std::{
    any::TypeId,
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use mosaik_proto::{
    groups::{Schema, Shape},
    internal::{Layout, sorted::SortedMap},
};

use super::{
    Datum,
    field_hash::Sample,
    schema_probe::{Found, PATHS},
};
use crate::sync::watch::lock;

/// Returns the layout of `D`, whose paths start with `root`, such as `item`.
///
/// The first call for a type runs its `Deserialize`, so hold no lock.
pub(crate) fn layout_of<D: Datum>(root: &'static str) -> Arc<Layout> {
    cached(TypeId::of::<D>(), root, D::layout)
}

/// A program can create a handle for each item, and has only so many types.
fn cached(datum: TypeId, root: &'static str, derive: fn(&str) -> Layout) -> Arc<Layout> {
    static KNOWN: Mutex<SortedMap<(TypeId, &str), Arc<Layout>>> = Mutex::new(SortedMap::new());
    if let Some(layout) = lock(&KNOWN).get(&(datum, root)) {
        return Arc::clone(layout);
    }
    let layout = Arc::new(derive(root));
    lock(&KNOWN).insert((datum, root), Arc::clone(&layout));
    layout
}

/// A part of the type that is still to be described.
struct Pending {
    path: String,
    route: Vec<usize>,
    found: Found,
    /// The visitors of the types that contain it.
    outer: Vec<&'static str>,
}

/// Describes a type breadth first. `run` finds the part at the end of a route.
pub(super) fn derive(root: &str, run: fn(&[usize], Sample) -> Option<Found>) -> Layout {
    // An element of a tuple is reached only through values for those before it.
    let probe = |route: &[usize]| Sample::all().find_map(|sample| run(route, sample));
    let mut schema = Schema::default();
    let first = |found| Pending { path: root.into(), route: Vec::new(), found, outer: Vec::new() };
    let mut pending = VecDeque::from_iter(probe(&[]).map(first));
    for _ in 0..PATHS {
        let Some(Pending { path, route, found, mut outer }) = pending.pop_front() else { break };
        let child_route = |index| [&route[..], &[index]].concat();
        let (shape, children) = children(&found, |index| probe(&child_route(index)));
        if !schema.insert(path.clone(), shape) {
            break;
        }
        // A recursive type is described once.
        if outer.contains(&found.visitor) {
            continue;
        }
        outer.push(found.visitor);
        pending.extend(children.into_iter().filter_map(|child| {
            Some(Pending {
                path: format!("{path}{}", child.segment),
                route: child_route(child.index),
                found: child.found?,
                outer: outer.clone(),
            })
        }));
    }
    Layout::new(schema)
}

struct Child {
    /// Its part of the path, such as `.price` or `::Buy`.
    segment: String,
    index: usize,
    found: Option<Found>,
}

/// Returns the shape of a part, and one child for each position in it.
fn children(parent: &Found, probe: impl Fn(usize) -> Option<Found>) -> (Shape, Vec<Child>) {
    let is_enum = matches!(parent.shape, Shape::Enum(_));
    if parent.shape == Shape::Other("Cbor".into()) {
        return (parent.shape.clone(), Vec::new());
    }
    let key = |found: &Option<Found>| found.as_ref()?.key;
    // Only `serde(other)` accepts a name beyond the list. New variants are meant to go before it.
    let other = is_enum.then(|| key(&probe(parent.children.len()))).flatten();
    let prefix = if is_enum { "::" } else { "." };
    let mut children = Vec::<Child>::new();
    for (index, segment) in parent.children.iter().enumerate() {
        let found = probe(index);
        let key_here = key(&found).filter(|_| is_enum || parent.is_struct);
        match children.last_mut() {
            _ if other.is_some() && key_here == other => {}
            // Serde lists aliases beside their names, although they have no position of their own.
            Some(last) if key_here.is_some() && key(&last.found) == key_here => {
                last.segment = format!("{}|{}", last.segment, &segment[prefix.len()..]);
            }
            _ => children.push(Child { segment: segment.clone(), index, found }),
        }
    }
    let names = || children.iter().map(|child| child.segment[prefix.len()..].into()).collect();
    let shape = match parent.shape {
        Shape::Enum(_) => Shape::Enum(names()),
        _ if parent.is_struct => Shape::Fields { names: names(), required: Vec::new() },
        _ => parent.shape.clone(),
    };
    (shape, children)
}
