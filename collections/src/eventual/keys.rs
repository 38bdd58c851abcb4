//! The [`KeyIndex`] of an eventual map or set, whose replica knows no types.

use std::sync::Mutex;

use mosaik_driver::internal::{
    eventual::{Replica, Update, Watch},
    lock,
};
use mosaik_proto::eventual::Content;

use crate::{Key, key_index::KeyIndex};

/// An index that is built at its first use, and then follows the changes of the replica.
pub(super) struct Follower<K>(Mutex<Option<(Watch, KeyIndex<K, ()>)>>);

impl<K: Key> Follower<K> {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(None))
    }

    /// Brings the index up to date, and calls `read` with it.
    pub(super) fn read<R>(&self, replica: &Replica, read: impl FnOnce(&KeyIndex<K, ()>) -> R) -> R {
        let build = |content: Content| KeyIndex::new(content.iter().map(|(key, _)| (key, ())));
        let mut state = lock(&self.0);
        let (watch, index) = state.get_or_insert_with(|| {
            let (watch, content) = replica.watch();
            (watch, build(content))
        });
        while let Some(update) = watch.try_next() {
            match update {
                Update::Reset(content) => *index = build(content),
                Update::Changes(all) => {
                    all.into_iter()
                        .for_each(|change| index.set(&change.key, change.after.map(drop)));
                }
            }
        }
        read(index)
    }
}
