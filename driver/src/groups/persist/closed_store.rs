//! Reads the stores of a data directory that are not open. All functions block.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use mosaik_os::internal::fs;
use mosaik_proto::{
    ids::GroupId,
    internal::{
        closed_stores::{ClosedStore, Content, Summary},
        sorted::sort,
    },
};

use crate::{
    backup,
    data_dir::{
        schema::has_commands,
        store_label::{About, Label, StoreKind, store_id},
    },
};

/// Returns the names and paths of the stores in a data directory.
pub fn all(dir: &Path) -> io::Result<Vec<(GroupId, PathBuf)>> {
    let mut stores = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        stores.extend(store_id(&entry.file_name()).map(|id| (id, entry.path())));
    }
    sort(&mut stores);
    Ok(stores)
}

/// Reads a store. Returns `None` if it has no writes, or is gone.
pub(crate) fn read(id: GroupId, path: &Path) -> Option<ClosedStore> {
    let about = About::read(path);
    let mut summary = Summary {
        name: about.name().map(str::to_owned),
        key: Label::read(path).map_or(id, |label| label.key()),
        is_zoned: matches!(about.kind(), Some(StoreKind::Zoned | StoreKind::Eventual)),
        is_in_data_dir: true,
        voters: Vec::new(),
        is_changing: false,
    };
    let content = if about.is_eventual() {
        has_commands(path).then_some(Content::Eventual)?
    } else {
        match backup::describe(id, path) {
            Ok(group) => {
                let group = group.filter(|group| !group.last.is_zero())?;
                summary.voters = group.voters;
                summary.is_changing = group.is_changing_voters;
                Content::Raft
            }
            Err(error) => Content::Unreadable(error.to_string()),
        }
    };
    fs::is_present(path).then(|| ClosedStore { id, summary: Arc::new(summary), content })
}
