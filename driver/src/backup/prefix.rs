//! The intact prefix of a corrupt store, from which a forced recovery continues (STORE-85, STORE-86).

use std::{fmt, path::Path};

use mosaik_proto::{PeerId, ids::GroupId, time::UnixMillis};
use mosaik_storage::internal::{Directory, Salvage, Verifier};

use super::{
    dir_reader::Source,
    error::Error,
    item::{GroupHeader, Item},
    manifest::GroupInfo,
    rebuild::Rebuild,
    saving::describe,
};
use crate::{
    data_dir::{
        schema::Record,
        store_label::{About, Label},
    },
    storage::{LogStore, StoreError},
};

const INTACT: &str =
    "the store is intact, but was set aside as an older copy or for another cluster";

/// What is left of a group whose store is corrupt: its snapshot, and its log up to the damage.
/// `Display` says what a recovery keeps and loses.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Prefix {
    /// The group as it is at the end of the prefix. All writes after [`GroupInfo::last`] are lost.
    pub group: GroupInfo,
    /// The corrupt file, and what is wrong with it; or a note that the store was set aside intact.
    pub damage: String,
    /// The number of later log entries that the store is known to have had. There may have been more.
    pub lost_entries: u64,
}

/// Lists the groups of a data directory that a recovery would continue from a [`Prefix`], ordered by
/// id. Reads all stores, and changes nothing.
///
/// Their stores are corrupt, or were set aside and have not been refilled by other members.
/// A group is left out if no write of it is left, usually because its snapshot is corrupt.
///
/// ```no_run
/// # use mosaik_driver::backup;
/// for prefix in backup::prefixes("data")? {
///     println!("{prefix}");
///     backup::force_new_cluster("data", Some(prefix.group.id), |_| {})?;
/// }
/// # Ok::<(), backup::Error>(())
/// ```
///
/// # Errors
/// [`Error::Io`] if the directory cannot be read.
pub fn prefixes(dir: impl AsRef<Path>) -> Result<Vec<Prefix>, Error> {
    let sources = Source::all(dir.as_ref())?;
    Ok(sources.iter().filter_map(|source| find_prefix(source.id, &source.path)).collect())
}

/// Reads the prefix of the store at `path`, if it is corrupt or set aside and a command is left. Blocks.
pub fn find_prefix(id: GroupId, path: &Path) -> Option<Prefix> {
    Salvaged::find(id, path).map(|salvaged| salvaged.prefix)
}

/// Describes a store that has no prefix, after checking all of it.
pub fn describe_intact(id: GroupId, path: &Path) -> Result<Option<GroupInfo>, Error> {
    match Verifier::find_damage(&Directory::read_only(path)) {
        Some(damage) => Err(Error::store(path)(damage)),
        None => describe(id, path),
    }
}

/// A [`Prefix`] with its contents.
pub(crate) struct Salvaged {
    pub(crate) prefix: Prefix,
    header: GroupHeader,
    types: Option<Record>,
    contents: Salvage,
}

impl Salvaged {
    /// Reads the prefix of the store at `path`, if it is corrupt or set aside and a command is left. Blocks.
    pub(crate) fn find(id: GroupId, path: &Path) -> Option<Self> {
        let contents = Salvage::find(&Directory::read_only(path))?;
        let header = GroupHeader {
            id,
            label: Label::read(path),
            about: About::read(path),
            base: contents.base.clone(),
            term: contents.term,
            committed: contents.base.last.index,
        };
        let bytes = contents.snapshot.as_ref().map_or(0, |snapshot| snapshot.bytes());
        let mut group = GroupInfo { bytes, ..GroupInfo::new(&header) };
        for run in &contents.runs {
            group.append(run, header.committed);
        }
        if group.last.is_zero() {
            return None;
        }
        let damage = contents.damage.as_ref().map_or_else(|| INTACT.into(), ToString::to_string);
        let prefix = Prefix { group, damage, lost_entries: contents.lost_entries };
        Some(Self { prefix, header, types: Record::read_any(path), contents })
    }

    /// Returns the items that a backup of the prefix would have.
    pub(super) fn into_items(self) -> impl Iterator<Item = Result<Item, StoreError>> {
        let Salvage { snapshot, runs, .. } = self.contents;
        let start = [Some(Item::Group(Box::new(self.header))), self.types.map(Item::Types)];
        let chunks = (0..).map_while(move |number| snapshot.as_ref()?.chunk(number).transpose());
        let start = start.into_iter().flatten().map(Ok);
        start
            .chain(chunks.map(|chunk| chunk.map(Item::Chunk)))
            .chain(runs.into_iter().map(Item::Run).map(Ok))
    }

    /// Replaces the log of `store` with that of a new cluster, whose only voter is `peer`. After a
    /// crash, the store has all of it or none.
    pub(crate) fn install(
        self,
        store: &mut dyn LogStore,
        peer: PeerId,
        now: UnixMillis,
    ) -> Result<(), StoreError> {
        let rebuild = Rebuild::begin(store, &self.header.base, self.header.term, peer, now)?;
        let mut rebuild = rebuild.into_successor().into_atomic();
        for item in self.into_items() {
            rebuild.add(store, item?)?;
        }
        rebuild.finish(store)
    }
}

impl Prefix {
    /// Logs that a recovery has continued from this prefix.
    pub(crate) fn warn(&self) {
        tracing::warn!(group = %self.group.id, name = self.group.name, "recovered from a corrupt store, or one that was set aside: {self}");
    }
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; ", self.damage)?;
        if self.group.eventual {
            f.write_str("the writes before the damage are kept, ")?;
        } else {
            write!(f, "the writes up to index {} are kept, ", self.group.last.0)?;
        }
        match self.lost_entries {
            0 => f.write_str("and any later ones are lost"),
            1 => f.write_str("and all later ones are lost (at least 1 log entry)"),
            count => write!(f, "and all later ones are lost (at least {count} log entries)"),
        }
    }
}
