//! Reads the groups of a data directory without changing it.

use std::{
    iter,
    path::{Path, PathBuf},
    vec,
};

use mosaik_os::internal::fs;
use mosaik_proto::{ids::GroupId, internal::sorted::sort_by_key};
use mosaik_storage::internal::{Directory, Owner as _, Scan};

use super::{
    error::Error,
    item::{GroupHeader, Item},
    manifest::{GroupInfo, Phase, Progress, Summary},
};
use crate::{
    data_dir::{
        schema::Record,
        store_label::{About, Label, store_id},
    },
    storage::{Damage, StoreError},
};

/// The items of one group. Its files are open until this is dropped.
type GroupItems = Box<dyn Iterator<Item = Result<Item, Error>> + Send>;

/// The directory of one group.
#[derive(Clone)]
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
        sort_by_key(&mut all, |source| source.id);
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

    fn items(&self) -> Result<GroupItems, Error> {
        let Some((header, scan)) = self.open()? else { return Ok(Box::new(iter::empty())) };
        let types = Record::read_any(&self.path);
        let first = iter::once(Item::Group(Box::new(header))).chain(types.map(Item::Types));
        let path = self.path.clone();
        let rest = contents(scan).map(move |item| item.map_err(Error::store(&path)));
        Ok(Box::new(first.map(Ok).chain(rest)))
    }

    /// Estimates the size of the store, for progress reports.
    fn bytes(&self) -> u64 {
        let files = fs::read_dir(&self.path).into_iter().flatten().flatten();
        files.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
    }
}

/// Reads the items of several groups, one group after the other.
pub(super) struct Items {
    /// The groups that have not been opened yet, each with its estimated size.
    sources: vec::IntoIter<(Source, u64)>,
    current: GroupItems,
    /// The progress at the end of the current group.
    end: u64,
    pub(super) progress: Progress,
    pub(super) summary: Summary,
}

impl Items {
    pub(super) fn new(sources: &[Source], phase: Phase) -> Self {
        let sized: Vec<_> = sources.iter().map(|source| (source.clone(), source.bytes())).collect();
        let total = sized.iter().map(|(_, size)| size).sum();
        Self {
            sources: sized.into_iter(),
            current: Box::new(iter::empty()),
            end: 0,
            progress: Progress { phase, done: 0, total },
            summary: Summary::default(),
        }
    }

    pub(super) fn next_item(&mut self) -> Result<Option<Item>, Error> {
        loop {
            if let Some(item) = self.current.next().transpose()? {
                self.progress.done = self.end.min(self.progress.done + item.bytes());
                self.summary.add(&item);
                return Ok(Some(item));
            }
            self.progress.done = self.end;
            let Some((source, size)) = self.sources.next() else { return Ok(None) };
            self.end += size;
            self.current = source.items()?;
        }
    }
}

/// Passes the items of these groups to `sink`.
pub(super) fn read(
    sources: &[Source],
    phase: Phase,
    progress: &mut dyn FnMut(Progress),
    sink: &mut dyn FnMut(Item) -> Result<(), Error>,
) -> Result<Vec<GroupInfo>, Error> {
    let mut items = Items::new(sources, phase);
    while let Some(item) = items.next_item()? {
        progress(items.progress);
        sink(item)?;
    }
    progress(items.progress);
    Ok(items.summary.groups)
}

/// Iterates over the chunks of a store's snapshot, then its log entries.
pub(super) fn contents(mut scan: Scan) -> impl Iterator<Item = Result<Item, StoreError>> {
    let snapshot = scan.snapshot.take();
    let chunks = (0..).map_while(move |number| snapshot.as_ref()?.chunk(number).transpose());
    let runs = iter::from_fn(move || scan.next_run().transpose());
    chunks.map(|chunk| chunk.map(Item::Chunk)).chain(runs.map(|run| run.map(Item::Run)))
}
