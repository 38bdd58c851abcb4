//! Runs the node's check of its files (STORE-83).

use std::{path::PathBuf, pin::pin, sync::Arc};

use futures_util::future::select;

use super::Registry;
use crate::shared::Lifecycle;

impl Registry {
    /// Checks and repairs the node's files until it shuts down.
    pub(in crate::groups) async fn check_files(self: Arc<Self>) {
        let this = Arc::clone(&self);
        let checks = self.shared.repairs.run(move || this.repair_node_files());
        let is_over = |lifecycle: &mut Lifecycle| (*lifecycle != Lifecycle::Running).then_some(());
        select(pin!(self.shared.lifecycle.until(is_over)), pin!(checks)).await;
    }

    fn repair_node_files(&self) -> Vec<PathBuf> {
        let Some(data_dir) = self.shared.data_dir.as_ref().filter(|dir| dir.is_held()) else {
            return Vec::new();
        };
        let mut repaired = data_dir.repair_key();
        repaired.extend(self.deletions.repair_files(data_dir.dir()));
        repaired
    }
}
