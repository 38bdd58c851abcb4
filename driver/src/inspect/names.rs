//! The names from which this process made the ids of networks, streams and functions.

use std::{collections::BTreeMap, sync::Mutex};

use mosaik_proto::{Digest, limits};

use crate::sync::cell::lock;

/// The number of names that are kept. Reports show ids in place of further ones.
const NAMES: usize = 4 * limits::REPORT_TOPICS;
/// The longest name that is kept.
pub(crate) const NAME_BYTES: usize = 128;

/// An id is the hash of its name, so all nodes can share one table.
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

/// The name that an id was declared with.
pub(super) fn of(id: &Digest) -> Option<String> {
    lock(&TABLE).get(id).cloned()
}
