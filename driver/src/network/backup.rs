//! Backups taken by a running node.

use std::{collections::BTreeSet, path::Path};

use super::Network;
use crate::{
    backup::{Error, Manifest, Saved, confirmation::Flushed, save},
    groups::audit::{Eventual as _, Peers},
};

impl Network {
    /// Writes a [backup](crate::backup) of this node's data directory to `file`, and resolves when
    /// the file is durable. Writes continue meanwhile.
    ///
    /// The backup contains every write that any member acknowledged before the call. A group that
    /// has no quorum within [`BACKUP_BARRIER`](mosaik_proto::limits::BACKUP_BARRIER) is saved as it
    /// is on this node, and listed in [`Saved::unconfirmed`], or in [`Saved::forming`] if it seems
    /// to be new. An eventual collection is saved with every write that this node has seen.
    ///
    /// **An earlier backup at `file` is replaced even by an unconfirmed one.** To keep the last good
    /// backup, save to another name, and rename the file if [`Saved::unconfirmed`] is empty.
    ///
    /// If the backup meets a corrupt file of an open group, the node repairs it and starts over.
    ///
    /// ```no_run
    /// # async fn example(network: &mosaik_driver::Network) -> Result<(), mosaik_driver::backup::Error> {
    /// let saved = network.backup("monday.backup").await?;
    /// assert!(saved.unconfirmed.is_empty(), "some groups had no quorum");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// If the future is dropped, the file is written either completely or not at all.
    ///
    /// # Errors
    /// [`Error::NoDataDir`], or any error of [`save`].
    pub async fn backup(&self, file: impl AsRef<Path>) -> Result<Saved, Error> {
        let (registry, file) = (&self.groups().registry, file.as_ref().to_owned());
        registry.shared.budget.proceed_if_stopping().await;
        let dir = registry.shared.data_dir.as_ref().ok_or(Error::NoDataDir)?.dir().to_owned();
        let barrier = registry.backup_barrier().await;
        let flushed = self.eventual().flush().await;
        // The audit comes first, because a group that is opened during the backup may not be in it.
        let audit = self.audit().await;
        let elsewhere = Vec::from_iter(audit.elsewhere(Peers::All).into_keys());
        let mut skipped = audit.groups();
        let manifest = self.save_repairing(&dir, &file).await?;
        skipped.retain(|id| !manifest.groups.iter().any(|saved| saved.id == *id));
        let unconfirmed = manifest.groups.iter().filter(|saved| {
            !flushed.contains(&(saved.id, Some(true)))
                && !barrier.iter().filter_map(|it| it.confirmation()).any(|it| it.is_met_by(saved))
        });
        let is_new = |id: &_| barrier.iter().any(|it| matches!(it, Flushed::New(new) if new == id));
        let (forming, unconfirmed): (Vec<_>, Vec<_>) =
            unconfirmed.map(|saved| saved.id).partition(is_new);
        if !forming.is_empty() {
            tracing::warn!(groups = ?forming, "these groups are empty and wait for other nodes: the backup is stale unless they are new");
        }
        if !unconfirmed.is_empty() {
            tracing::warn!(groups = ?unconfirmed, "no quorum has confirmed these groups: the backup may lack acknowledged writes");
        }
        if !elsewhere.is_empty() {
            tracing::warn!(nodes = ?elsewhere, "the backup lacks groups that other nodes have; back those up too");
        }
        Ok(Saved { manifest, unconfirmed, forming, skipped, elsewhere })
    }

    /// STORE-84: saves the directory, and starts over after repairing each corrupt store that it meets.
    async fn save_repairing(&self, dir: &Path, file: &Path) -> Result<Manifest, Error> {
        let repairs = &self.groups().registry.shared.repairs;
        let mut repaired = BTreeSet::new();
        loop {
            let (dir, file) = (dir.to_owned(), file.to_owned());
            let saved = self.local().node_blocking(move || save(dir, file, |_| {})).await;
            let Some(group) = saved.as_ref().err().and_then(Error::damaged_group) else {
                return saved;
            };
            if !repaired.insert(group) || repairs.repair(group).await.is_err() {
                return saved;
            }
        }
    }
}
