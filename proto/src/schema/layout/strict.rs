//! Accepts a changed type only if every value is read as itself (WIRE-09).

use alloc::{collections::BTreeSet, format, string::String, vec::Vec};

use super::{Misreading, STEPS_MAX, Schema, Shape, TUPLE_MAX, content, number, tuple_len};

/// Walks both types from their roots. A part that either omits is not compared.
pub(super) fn compare(ours: &Schema, theirs: &Schema) -> Result<(), Misreading> {
    // A set, because all elements of an array have one path.
    let mut pending = BTreeSet::from_iter(ours.root().cloned().zip(theirs.root().cloned()));
    for _ in 0..STEPS_MAX {
        let Some((here, there)) = pending.pop_first() else { break };
        let (Some(a), Some(b)) = (ours.shapes.get(&here), theirs.shapes.get(&there)) else {
            continue;
        };
        let notes = [ours.note(&here), theirs.note(&there)];
        let named = |separator: &str, a: &[String], b: &[String]| {
            let path = |(a, b)| (format!("{here}{separator}{a}"), format!("{there}{separator}{b}"));
            have_same_names(a, b).then(|| a.iter().zip(b).map(path).collect::<Vec<_>>())
        };
        let parts = match (a, b) {
            (Shape::Fields { names: a, .. }, Shape::Fields { names: b, .. }) => {
                named(".", a, b).filter(|_| a.len() == b.len())
            }
            (Shape::Enum(a), Shape::Enum(b)) => {
                let [a, b] = [[a, notes[0]].concat(), [b, notes[1]].concat()];
                // `serde(other)` would accept an appended variant, and leave its content unread.
                let shorter = notes[usize::from(b.len() < a.len())];
                let is_closed = a.len() == b.len() || shorter.is_empty();
                let variants = named("::", &a, &b).filter(|_| is_closed);
                let misreading = || Misreading::new(&here, &Shape::Enum(a), &Shape::Enum(b));
                Some(variants.ok_or_else(misreading)?)
            }
            _ if has_moved_type(notes[0], notes[1]) => {
                let [a, b] = notes.map(|types| Shape::Other(format!("({})", types.join(", "))));
                return Err(Misreading::new(&here, &a, &b));
            }
            (Shape::Other(a), Shape::Other(b)) if a == b => {
                let len = tuple_len(a).unwrap_or(0);
                let element = |at| (ours.element(&here, at, len), theirs.element(&there, at, len));
                let inner = content(&here, a).into_iter().zip(content(&there, b));
                Some((0..len.min(TUPLE_MAX)).map(element).chain(inner).collect())
            }
            (Shape::Other(a), Shape::Other(b)) if is_widened(a, b) => continue,
            _ => None,
        };
        pending.extend(parts.ok_or_else(|| Misreading::new(&here, a, b))?);
    }
    Ok(())
}

/// Returns true if each position that both have shares a name or an alias.
fn have_same_names(ours: &[String], theirs: &[String]) -> bool {
    ours.iter().zip(theirs).all(|(a, b)| a.split('|').any(|name| b.split('|').any(|it| it == name)))
}

/// Returns true if the Rust type of an element has left its position for another one.
fn has_moved_type(ours: &[String], theirs: &[String]) -> bool {
    let changed = Vec::from_iter(ours.iter().zip(theirs).take(TUPLE_MAX).filter(|(a, b)| a != b));
    changed.iter().any(|(a, b)| {
        // `(u16, u32)` to `(u32, u64)` widens both, and moves nothing.
        let has_moved = |(c, d): &(&String, &String)| a == d && (b == c || !is_widened(a, b));
        !a.is_empty() && changed.iter().any(has_moved)
    })
}

fn is_widened(a: &str, b: &str) -> bool {
    number(a).is_some() && number(a) == number(b)
}
