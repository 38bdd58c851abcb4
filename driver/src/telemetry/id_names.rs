//! Remembers the names that ids were derived from, so that reports can show names instead of ids.
//!
//! A name stays while a stream, function or network has its id, and a little longer, because a
//! builder learns the name before its product exists.

use std::{collections::VecDeque, sync::Mutex};

use mosaik_proto::{Digest, internal::sorted::SortedMap};

use crate::sync::watch::lock;

/// The number of latest declarations whose names are kept even if nothing uses them.
const RECENT: usize = 256;
/// The longest name that is kept.
pub(crate) const NAME_BYTES: usize = 128;

/// An id is the hash of its name, so all nodes of the process share one table.
static TABLE: Mutex<Table> = Mutex::new(Table { names: SortedMap::new(), recent: VecDeque::new() });

#[derive(Debug)]
struct Table {
    /// Each name, and how often it is held or listed in `recent`.
    names: SortedMap<Digest, (String, usize)>,
    recent: VecDeque<Digest>,
}

impl Table {
    fn release(&mut self, id: &Digest) {
        let Some((_, users)) = self.names.get_mut(id) else { return };
        *users -= 1;
        if *users == 0 {
            self.names.remove(id);
        }
    }
}

/// Keeps the name of an id in the table, if it has one.
#[derive(Debug)]
pub(crate) struct HeldName(Option<Digest>);

impl HeldName {
    pub(crate) fn new(id: &Digest) -> Self {
        Self(lock(&TABLE).names.get_mut(id).map(|(_, users)| {
            *users += 1;
            *id
        }))
    }
}

impl Drop for HeldName {
    fn drop(&mut self) {
        if let Some(id) = &self.0 {
            lock(&TABLE).release(id);
        }
    }
}

/// Converts a name to an id, and remembers the name for reports. Public for `function!`.
pub fn declare(name: impl Into<Digest>) -> Digest {
    let (id, name) = Digest::named(name);
    if let Some(name) = name.filter(|name| name.len() <= NAME_BYTES) {
        let mut table = lock(&TABLE);
        table.names.entry(id).or_insert((name, 0)).1 += 1;
        if table.recent.len() >= RECENT
            && let Some(oldest) = table.recent.pop_front()
        {
            table.release(&oldest);
        }
        table.recent.push_back(id);
    }
    id
}

/// Returns the name that `id` was derived from, if it was recorded.
pub(crate) fn of(id: &Digest) -> Option<String> {
    lock(&TABLE).names.get(id).map(|(name, _)| name.clone())
}

/// Returns the name that `id` was derived from, or else the id as text.
pub(crate) fn or_id(id: &Digest) -> String {
    of(id).unwrap_or_else(|| id.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_lasts_while_it_is_held() {
        let id = declare("held name");
        let held = HeldName::new(&id);
        (0..RECENT).for_each(|number| _ = declare(format!("other name {number}")));
        assert_eq!(of(&id).as_deref(), Some("held name"));
        drop(held);
        assert_eq!(of(&id), None);
    }
}
