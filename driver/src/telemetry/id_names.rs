//! Remembers the names that ids were derived from, so that reports and logs can show names instead
//! of ids.
//!
//! A name stays while a stream, function, tag or network has its id, and a little longer, because a
//! builder learns the name before its product exists.

use std::{collections::VecDeque, sync::Mutex};

use mosaik_proto::{
    Digest, Short,
    inspect::{Role, Topic},
    internal::sorted::SortedMap,
};

use crate::sync::watch::lock;

/// The number of latest declarations whose names are kept even if nothing uses them.
const RECENT: usize = 256;
/// The longest name that is kept.
pub(crate) const NAME_BYTES: usize = 128;

/// An id is the hash of its name, so all nodes of the process share one table.
static TABLE: Mutex<Table> = Mutex::new(Table::EMPTY);
/// What logs call the open groups, streams and functions. No report contains these texts.
static TITLES: Mutex<Table> = Mutex::new(Table::EMPTY);

#[derive(Debug)]
struct Table {
    /// Each name, and how often it is held or listed in `recent`.
    names: SortedMap<Digest, (String, usize)>,
    recent: VecDeque<Digest>,
}

impl Table {
    const EMPTY: Self = Self { names: SortedMap::new(), recent: VecDeque::new() };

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

/// Keeps the text that [`title`] returns for an id.
#[derive(Debug)]
pub(crate) struct HeldTitle(Digest);

impl HeldTitle {
    pub(crate) fn new(id: Digest, title: String) -> Self {
        Digest::use_titles(known_title);
        lock(&TITLES).names.entry(id).or_insert((title, 0)).1 += 1;
        Self(id)
    }

    /// Calls a stream or function by its name, or else by the type at `path`.
    pub(crate) fn of_type(id: Digest, path: &str) -> Self {
        let of_type = || format!("{}#{}", Topic::new(Role::Other, id, path).type_name, Short(&id));
        Self::new(id, escaped(&id).unwrap_or_else(of_type))
    }
}

impl Drop for HeldTitle {
    fn drop(&mut self) {
        lock(&TITLES).release(&self.0);
    }
}

/// Converts a name to an id, and remembers the name for reports. Public for `function!`.
pub fn declare(name: impl Into<Digest>) -> Digest {
    let (id, name) = Digest::named(name);
    if let Some(name) = name {
        remember(name);
    }
    id
}

/// Keeps a name until newer ones displace it, or for as long as it is held.
pub(crate) fn remember(name: String) {
    if name.len() <= NAME_BYTES {
        let id = Digest::hash(name.as_bytes());
        let mut table = lock(&TABLE);
        table.names.entry(id).or_insert((name, 0)).1 += 1;
        if table.recent.len() >= RECENT
            && let Some(oldest) = table.recent.pop_front()
        {
            table.release(&oldest);
        }
        table.recent.push_back(id);
    }
}

/// Returns the name that `id` was derived from, if it was recorded.
pub(crate) fn of(id: &Digest) -> Option<String> {
    lock(&TABLE).names.get(id).map(|(name, _)| name.clone())
}

/// Returns what a log calls `id`: its title, the name that it was derived from, or else its digits.
pub(crate) fn title(id: &Digest) -> String {
    known_title(id).unwrap_or_else(|| id.to_string())
}

/// Returns the `name` label of a stream or function: its name, its title, or else its short id.
pub(crate) fn label(id: &Digest) -> String {
    of(id).or_else(|| known_title(id)).unwrap_or_else(|| Short(id).to_string())
}

fn known_title(id: &Digest) -> Option<String> {
    let held = lock(&TITLES).names.get(id).map(|(title, _)| title.clone());
    held.or_else(|| escaped(id))
}

/// Like [`of`], for the log, where a line break in a name must not start a new line.
pub(crate) fn escaped(id: &Digest) -> Option<String> {
    of(id).map(|name| name.escape_debug().to_string().replace("\\'", "'"))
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

    #[test]
    fn a_title_lasts_while_it_is_held() {
        let id = Digest::from_bytes([0xab; 32]);
        let [first, second] = [(); 2].map(|()| HeldTitle::of_type(id, "shop::Order"));
        drop(first);
        assert_eq!(title(&id), "Order#ababababab");
        assert_eq!(of(&id), None, "a title is not a name");
        drop(second);
        assert_eq!(title(&id), id.to_string());
    }
}
