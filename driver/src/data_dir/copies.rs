//! Records which writes of an eventual collection other members store, for the check of a closed one (GRP-120).
//!
//! Closed replicas cannot compare their contents. The file needs no sync: if it is old or corrupt, it
//! shows fewer copies than there are.

use std::{io, path::Path};

use mosaik_os::internal::fs;
use mosaik_proto::{
    PeerId,
    eventual::{Dot, Neighbour, Vector},
    wire,
};
use mosaik_storage::internal::{Directory, Scan};

use super::{
    checked_file::{seal, unseal},
    eventual_log::Replay,
};
use crate::storage::StoreError;

/// The name of the file in a store. A store may lack it.
const FILE: &str = "copies";
/// The number of members that are remembered.
const MEMBERS: usize = 16;

/// The writes that members with storage had when they were last connected, most recent last.
#[derive(Clone, Debug, Default)]
pub(crate) struct Copies(Vec<(PeerId, Vector)>);

impl Copies {
    /// Remembers a neighbour whose connection ends.
    pub(crate) fn add(&mut self, neighbour: &Neighbour) {
        if neighbour.durable {
            self.insert(neighbour.peer, neighbour.has.clone());
        }
    }

    /// Creates an empty file unless there is one, so that a crash leaves no store without it. Blocks.
    pub(crate) fn create(store: &Path) -> io::Result<()> {
        let path = store.join(FILE);
        if fs::is_present(&path) { Ok(()) } else { fs::write(path, []) }
    }

    /// Adds these copies to the file of a store. Blocks.
    pub(crate) fn save(self, store: &Path) -> io::Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut all = Self::load(store);
        for (peer, has) in self.0 {
            all.insert(peer, has);
        }
        let rows: Vec<(PeerId, Vec<Dot>)> =
            all.0.iter().map(|(peer, has)| (*peer, has.iter().collect())).collect();
        fs::write(store.join(FILE), seal(&wire::encode(&rows)))
    }

    fn load(store: &Path) -> Self {
        let bytes = fs::read(store.join(FILE)).unwrap_or_default();
        let rows: Vec<(PeerId, Vec<Dot>)> =
            unseal(&bytes).and_then(|rows| wire::decode(rows).ok()).unwrap_or_default();
        Self(rows.into_iter().map(|(peer, has)| (peer, has.into_iter().collect())).collect())
    }

    fn insert(&mut self, peer: PeerId, has: Vector) {
        self.0.retain(|(known, _)| *known != peer);
        if self.0.len() >= MEMBERS {
            self.0.remove(0);
        }
        self.0.push((peer, has));
    }
}

/// Returns the members that are known to store all writes of a closed store, or `None` if it has no
/// record of them. Blocks.
pub(crate) fn complete(path: &Path) -> Result<Option<Vec<PeerId>>, StoreError> {
    if !fs::is_present(path.join(FILE)) {
        return Ok(None);
    }
    let Some(mut scan) = Scan::open(&Directory::read_only(path))? else { return Ok(None) };
    let mut replay = Replay::new(scan.snapshot.as_deref())?;
    while let Some(run) = scan.next_run()? {
        replay.merge(&run, None)?;
    }
    let (state, _) = replay.finish()?;
    let Copies(mut copies) = Copies::load(path);
    copies.retain(|(_, has)| has.covers(state.content().seen()));
    Ok(Some(copies.into_iter().map(|(peer, _)| peer).collect()))
}
