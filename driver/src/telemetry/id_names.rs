//! Remembers the names that ids were derived from, so that reports can show names instead of ids.

use std::{collections::BTreeMap, sync::Mutex};

use mosaik_proto::{Digest, limits};

use crate::sync::watch::lock;

/// The maximum number of names to remember. Reports show ids for any others.
const NAMES: usize = 4 * limits::REPORT_TOPICS;
/// The longest name that is kept.
pub(crate) const NAME_BYTES: usize = 128;

/// The names by id. An id is the hash of its name, so all nodes of the process share one table.
static TABLE: Mutex<BTreeMap<Digest, String>> = Mutex::new(BTreeMap::new());

/// Converts a name to an id, and remembers the name for reports. Public for `function!`.
#[doc(hidden)]
pub fn declare(name: impl Into<Digest>) -> Digest {
    let (id, name) = Digest::named(name);
    if let Some(name) = name.filter(|name| name.len() <= NAME_BYTES) {
        let mut table = lock(&TABLE);
        if table.len() < NAMES {
            table.insert(id, name);
        }
    }
    id
}

/// Returns the name that `id` was derived from, if it was recorded.
pub(crate) fn of(id: &Digest) -> Option<String> {
    lock(&TABLE).get(id).cloned()
}
