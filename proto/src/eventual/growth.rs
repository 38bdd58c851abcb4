//! Predicts how writes change the size of an eventual collection (STORE-76).

use alloc::vec::Vec;

use super::{Content, Write};
use crate::{
    collections::{Blob, Growth, NetChange},
    support::sorted::SortedSet,
};

impl Growth for Content {
    type Command = Write;

    fn adds_data(write: &Write) -> bool {
        use Write::{Clear, Remove, RemoveAt, RemoveMany};
        !matches!(write, Remove(_) | RemoveMany(_) | RemoveAt(_) | Clear)
    }

    /// Each write is judged against the present content.
    fn growth(&self, writes: Vec<Write>) -> NetChange {
        let change = |write| NetChange {
            bytes: added(write).cast_signed() - freed(self, write).cast_signed(),
            entries: most_new_entries(self, write) as i64,
        };
        writes.iter().map(change).sum()
    }
}

fn most_new_entries(content: &Content, write: &Write) -> usize {
    match write {
        Write::Insert(key, _) => content.get(key).is_none().into(),
        Write::Extend(pairs) => pairs.iter().filter(|(key, _)| content.get(key).is_none()).count(),
        Write::InsertAt(_, values) => values.len(),
        _ => 0,
    }
}

fn added(write: &Write) -> u64 {
    match write {
        Write::Insert(key, value) | Write::Replace(key, value) => size(key, value),
        Write::Extend(pairs) => pairs.iter().map(|(key, value)| size(key, value)).sum(),
        Write::InsertAt(_, values) => values.iter().map(|value| size(&[], value)).sum(),
        _ => 0,
    }
}

fn freed(content: &Content, write: &Write) -> u64 {
    let keys: SortedSet<&Blob> = match write {
        Write::Insert(key, _) | Write::Replace(key, _) | Write::Remove(key) => [key].into(),
        Write::Extend(pairs) => pairs.iter().map(|(key, _)| key).collect(),
        Write::RemoveMany(keys) => keys.iter().collect(),
        Write::RemoveAt(range) => {
            range.clone().map_while(|index| Some(content.at(index.try_into().ok()?)?.0)).collect()
        }
        Write::Clear => return content.encoded_bytes(),
        Write::Add(_) | Write::InsertAt(..) => return 0,
    };
    let held = |key| content.conflicts(key).iter().map(move |entry| size(key, &entry.value));
    keys.into_iter().flat_map(held).sum()
}

/// Estimates an entry with its two length prefixes.
const fn size(key: &[u8], value: &[u8]) -> u64 {
    (key.len() + value.len() + 2) as u64
}
