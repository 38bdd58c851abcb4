//! Reads the groups of a data directory without changing it.

use std::path::{Path, PathBuf};

use mosaik_proto::{host::fs, ids::GroupId};

use super::{
    error::Error,
    item::{GroupHeader, Item},
    manifest::{GroupInfo, Phase, Progress, Summary},
};
use crate::{
    groups::persist::{
        schema::Record,
        store_label::{About, Label, store_id},
    },
    storage::{
        Damage, StoreError,
        directory::{Directory, Owner as _},
        scan::Scan,
    },
};

/// The directory of one group.
pub(super) struct Source {
    pub(super) id: GroupId,
    pub(super) path: PathBuf,
}

impl Source {
    /// The groups of a data directory, ordered by id.
    pub(super) fn all(dir: &Path) -> Result<Vec<Self>, Error> {
        let mut all = Vec::new();
        for entry in fs::read_dir(dir).map_err(Error::io(dir))? {
            let entry = entry.map_err(Error::io(dir))?;
            all.extend(store_id(&entry.file_name()).map(|id| Self { id, path: entry.path() }));
        }
        all.sort_unstable_by_key(|source| source.id);
        Ok(all)
    }

    /// Opens the group's store for reading. Returns `None` if the log has not been created yet.
    pub(super) fn open(&self) -> Result<Option<(GroupHeader, Scan)>, Error> {
        let Self { id, path } = self;
        let label = Label::read(path);
        let begun = label.is_some_and(|label| label.was_begun(path));
        let scan = Scan::open(&Directory::read_only(path));
        // The group may have been deleted since the directory was listed.
        if !matches!(scan, Ok(Some(_))) && fs::exists(path).is_ok_and(|exists| !exists) {
            return Ok(None);
        }
        let Some(scan) = scan.map_err(Error::store(path))? else {
            let gone =
                StoreError::Damaged { file: "the directory".into(), at: 0, damage: Damage::Gone };
            return if begun { Err(Error::store(path)(gone)) } else { Ok(None) };
        };
        let Scan { term, committed, .. } = scan;
        let (about, base) = (About::read(path), scan.base.clone());
        Ok(Some((GroupHeader { id: *id, label, about, base, term, committed }, scan)))
    }

    /// Estimates the size of the store, for progress reports.
    fn bytes(&self) -> u64 {
        let files = fs::read_dir(&self.path).into_iter().flatten().flatten();
        files.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
    }
}

/// Passes the items of these groups to `sink`.
pub(super) fn read(
    sources: &[Source],
    phase: Phase,
    progress: &mut dyn FnMut(Progress),
    sink: &mut dyn FnMut(Item) -> Result<(), Error>,
) -> Result<Vec<GroupInfo>, Error> {
    let sizes: Vec<u64> = sources.iter().map(Source::bytes).collect();
    let (total, mut done, mut summary) = (sizes.iter().sum(), 0, Summary::default());
    for (source, size) in sources.iter().zip(sizes) {
        let end = done + size;
        let mut pass_on = |item: Item| {
            done = end.min(done + item.bytes());
            progress(Progress { phase, done, total });
            summary.add(&item);
            sink(item)
        };
        if let Some((header, scan)) = source.open()? {
            let types = Record::read(&source.path).filter(|_| header.is_eventual());
            pass_on(Item::Group(Box::new(header)))?;
            types.map(Item::Types).map_or(Ok(()), &mut pass_on)?;
            contents(scan)
                .try_for_each(|item| pass_on(item.map_err(Error::store(&source.path))?))?;
        }
        done = end;
    }
    progress(Progress { phase, done, total });
    Ok(summary.groups)
}

/// Iterates over the chunks of a store's snapshot, then its log entries.
pub(super) fn contents(mut scan: Scan) -> impl Iterator<Item = Result<Item, StoreError>> {
    let snapshot = scan.snapshot.take();
    let chunks = (0..).map_while(move |number| snapshot.as_ref()?.chunk(number).transpose());
    let runs = std::iter::from_fn(move || scan.next_run().transpose());
    chunks.map(|chunk| chunk.map(Item::Chunk)).chain(runs.map(|run| run.map(Item::Run)))
}
