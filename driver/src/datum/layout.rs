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

/// Describes a type. `run` finds the part at the end of a route.
pub(super) fn derive(name: &str, root: &str, run: fn(&[usize], Sample) -> Option<Found>) -> Layout {
    // An element of a tuple is reached only through values for those before it.
    let probe = |route: &[usize]| Sample::all().find_map(|sample| run(route, sample));
    Layout::new(describe(root, &probe).unwrap_or_else(|cut| {
        tracing::warn!(name, "the type is too large to compare all of it; wrap parts in `Cbor`");
        cut
    }))
}

/// Describes a type breadth first. The error has as much as fits. An array is described by its
/// first element.
fn describe(root: &str, probe: &dyn Fn(&[usize]) -> Option<Found>) -> Result<Schema, Schema> {
    let mut schema = Schema::default();
    let Some(found) = probe(&[]) else { return Ok(schema) };
    schema.insert(format!("{root}{}", Layout::STRICT), Shape::Other(String::new()));
    let first = Pending { path: root.into(), route: Vec::new(), found, outer: Vec::new() };
    let mut pending = VecDeque::from([first]);
    for _ in 0..PATHS {
        let Some(Pending { path, route, found, mut outer }) = pending.pop_front() else { break };
        let child_route = |index| [&route[..], &[index]].concat();
        let (shape, mut children) = children(&found, |index| probe(&child_route(index)));
        let note = note(&shape, &children);
        if note.is_none() && is_positional(&shape) {
            children.truncate(1);
        }
        let note = note.map(|names| (format!("{path}{}", Layout::NOTE), Shape::Enum(names)));
        if !note.into_iter().chain([(path.clone(), shape)]).all(|(at, it)| schema.insert(at, it)) {
            return Err(schema);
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
    if pending.is_empty() { Ok(schema) } else { Err(schema) }
}

/// Returns the [note](Layout::NOTE) of a part, if it has one.
fn note(shape: &Shape, children: &[Child]) -> Option<Vec<String>> {
    if let Shape::Enum(names) = shape {
        return Some(vec![children.get(names.len())?.segment["::".len()..].into()]);
    }
    let kind = |child: &Child| child.found.as_ref().map(|it| (it.origin.element, it.visitor));
    let is_array = is_positional(shape) && children.iter().all(|it| kind(it) == kind(&children[0]));
    let has_elements = is_positional(shape) || *shape == Shape::Other("map".into());
    let name = |child| without_modules(kind(child).unwrap_or_default().0);
    (has_elements && !is_array).then(|| children.iter().map(name).collect())
}

fn is_positional(shape: &Shape) -> bool {
    matches!(shape, Shape::Other(kind) if kind.starts_with("tuple"))
}

fn without_modules(path: &str) -> String {
    let words = path.split_inclusive(|c: char| !c.is_alphanumeric() && c != '_');
    words.filter(|word| !word.ends_with(':')).collect()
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
    let key = |found: &Option<Found>| found.as_ref()?.origin.key;
    // Only `serde(other)` accepts a name beyond the list.
    let other = is_enum.then(|| key(&probe(parent.children.len()))).flatten();
    let prefix = if is_enum { "::" } else { "." };
    let mut children = Vec::<Child>::new();
    for (index, segment) in parent.children.iter().enumerate() {
        let found = probe(index);
        let key_here = key(&found).filter(|_| is_enum || parent.is_struct);
        match children.last_mut() {
            // Serde lists aliases beside their names, although they have no position of their own.
            Some(last) if key_here.is_some() && key(&last.found) == key_here => {
                last.segment = format!("{}|{}", last.segment, &segment[prefix.len()..]);
            }
            _ => children.push(Child { segment: segment.clone(), index, found }),
        }
    }
    let listed = children.iter().filter(|child| other.is_none() || key(&child.found) != other);
    let names = || listed.map(|child| child.segment[prefix.len()..].into()).collect();
    let shape = match parent.shape {
        Shape::Enum(_) => Shape::Enum(names()),
        _ if parent.is_struct => Shape::Fields { names: names(), required: Vec::new() },
        _ => parent.shape.clone(),
    };
    (shape, children)
}
