//! Backups taken by a running node.

use std::path::Path;

use mosaik_proto::ids::GroupId;

use super::{error::Error, manifest::Manifest, saving::save};
use crate::network::Network;

/// The result of [`Network::backup`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Saved {
    /// The contents of the backup.
    pub manifest: Manifest,
    /// Groups in the backup that may lack acknowledged writes, because no quorum answered in time or
    /// the node does not have them open.
    pub unconfirmed: Vec<GroupId>,
    /// Open groups that are not in the backup, because they are kept in memory or outside the data directory.
    pub skipped: Vec<GroupId>,
}

impl Network {
    /// Writes a [backup](crate::backup) of this node's data directory to `file`. Writes continue meanwhile.
    ///
    /// The backup contains every write that any member acknowledged before the call. A group that has
    /// no quorum within [`BACKUP_BARRIER`](mosaik_proto::limits::BACKUP_BARRIER) is saved as it is on
    /// this node, and listed in [`Saved::unconfirmed`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the file is written either completely or not at all.
    ///
    /// # Errors
    /// [`Error::NoDataDir`], or any error of [`save`].
    pub async fn backup(&self, file: impl AsRef<Path>) -> Result<Saved, Error> {
        let (registry, file) = (&self.groups().registry, file.as_ref().to_owned());
        let dir = registry.shared.home.as_ref().ok_or(Error::NoDataDir)?.dir().to_owned();
        let durable = registry.cells().into_iter().map(|cell| (*cell.id(), cell.settings.durable));
        let open: Vec<_> = durable.collect();
        let failed = registry.backup_barrier().await;
        let manifest = self.local().blocking(move || save(dir, file, |_| {})).await?;
        let mut unconfirmed: Vec<_> = manifest.groups.iter().map(|group| group.id).collect();
        let skipped =
            open.iter().map(|(id, _)| *id).filter(|id| !unconfirmed.contains(id)).collect();
        unconfirmed.retain(|id| failed.contains(id) || !open.contains(&(*id, true)));
        if !failed.is_empty() {
            tracing::warn!(groups = ?failed, "no quorum: the backup may lack acknowledged writes");
        }
        Ok(Saved { manifest, unconfirmed, skipped })
    }
}
