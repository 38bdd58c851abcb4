//! Backups taken by a running node.

use std::{collections::BTreeSet, path::Path, sync::Arc};

use mosaik_proto::ids::GroupId;

use super::Network;
use crate::{
    backup::{Error, Manifest, Saved, confirmation::Flushed, saving::save_judged},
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
    /// A backup with unconfirmed groups, or only forming ones, never replaces an earlier backup at
    /// `file`. It gets the extension `.stale` in addition, and the call fails with [`Error::Stale`].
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
    /// [`Error::NoDataDir`], [`Error::Stale`], or any error of [`save`](crate::backup::save).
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
        let checks = Arc::new(Checks { barrier, flushed });
        let manifest = self.save_repairing(&dir, &file, &checks).await?;
        skipped.retain(|id| !manifest.groups.iter().any(|saved| saved.id == *id));
        let (forming, unconfirmed) = checks.forming_and_unconfirmed(&manifest);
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
    async fn save_repairing(
        &self,
        dir: &Path,
        file: &Path,
        checks: &Arc<Checks>,
    ) -> Result<Manifest, Error> {
        let repairs = &self.groups().registry.shared.repairs;
        let mut repaired = BTreeSet::new();
        loop {
            let dir = dir.to_owned();
            let file = file.to_owned();
            let checks = Arc::clone(checks);
            let save = move || save_judged(&dir, None, &file, &mut drop, |it| checks.is_stale(it));
            let saved = self.local().node_blocking(save).await;
            let Some(group) = saved.as_ref().err().and_then(Error::damaged_group) else {
                return saved;
            };
            if !repaired.insert(group) || repairs.repair(group).await.is_err() {
                return saved;
            }
        }
    }
}

/// What the groups and the eventual collections reported before the directory was saved.
struct Checks {
    barrier: Vec<Flushed>,
    flushed: Vec<(GroupId, Option<bool>)>,
}

impl Checks {
    fn forming_and_unconfirmed(&self, manifest: &Manifest) -> (Vec<GroupId>, Vec<GroupId>) {
        let Self { barrier, flushed } = self;
        let unconfirmed = manifest.groups.iter().filter(|saved| {
            !flushed.contains(&(saved.id, Some(true)))
                && !barrier.iter().filter_map(|it| it.confirmation()).any(|it| it.is_met_by(saved))
        });
        let is_new = |id: &_| barrier.iter().any(|it| matches!(it, Flushed::New(new) if new == id));
        unconfirmed.map(|saved| saved.id).partition(is_new)
    }

    /// On a wiped host that reaches no other, all groups are forming.
    fn is_stale(&self, manifest: &Manifest) -> bool {
        let (forming, unconfirmed) = self.forming_and_unconfirmed(manifest);
        !unconfirmed.is_empty() || forming.len() == manifest.groups.len()
    }
}
