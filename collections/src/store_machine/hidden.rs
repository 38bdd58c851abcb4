//! Finds the collections that a change of types has made look empty.

use std::{string::String, vec::Vec};

use mosaik_proto::{Short, collections::Blob, internal::sorted::SortedSet};

use super::StoreMachine;
use crate::catalog;

impl StoreMachine {
    /// Returns the names of the open collections that are empty, while a collection with the same
    /// name and other types has data and is not open.
    pub(crate) fn hiding_collections(&self) -> Vec<String> {
        let opened = self.handles.opened(usize::MAX);
        let families: SortedSet<&Blob> = opened.iter().map(|(family, _)| family).collect();
        let mut names = Vec::new();
        for (family, collection) in &opened {
            let name = catalog::name(family);
            let mut entries = self.catalog(|table| catalog::entries(table, &name));
            entries.retain(|(_, part)| self.has_data(part));
            let is_open = |key: &Blob| families.contains(&catalog::family(key));
            if !entries.is_empty() && !entries.iter().any(|(key, _)| is_open(key)) {
                let id = || Short(&name[..]).to_string();
                names.push(collection.name.clone().unwrap_or_else(id));
            }
        }
        names.sort_unstable();
        names
    }
}
