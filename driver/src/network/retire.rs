//! `network.retire()`: removes a node from all its groups.

use std::sync::Arc;

use futures_util::future::join_all;

use super::Network;
use crate::{
    functions::suspension::Suspension,
    groups::{Admin, RetireNodeError},
};

impl Network {
    /// Removes this node permanently from every group, collection and store that it has open, as
    /// [`Admin::retire`] does. Resolves when every group has removed the node or failed to.
    ///
    /// The node's handlers refuse new calls from the start, so that callers use other nodes, and running
    /// calls get five seconds to finish. The handlers resume if the retirement fails or is cancelled.
    /// To keep serving, call [`Admin::retire`] on each group instead.
    ///
    /// Call it before [`shutdown`](Self::shutdown) when the node will not return. Keep the handles
    /// until then, because a group that is not open is not affected.
    ///
    /// # Cancel safety
    /// If the future is dropped, the node may have been removed from some groups only. Call it
    /// again to finish.
    ///
    /// # Errors
    /// [`RetireNodeError`] lists the groups that still need this node. The call can be retried.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// network.retire().await?;
    /// network.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn retire(&self) -> Result<(), RetireNodeError> {
        let functions = Arc::clone(&self.functions.registry);
        let suspension = Suspension::begin(functions, |time| self.local.sleep(time)).await;
        let admins = self.groups.admins();
        let results = join_all(admins.iter().map(Admin::retire)).await;
        let results = admins.into_iter().zip(results);
        let failed: Vec<_> =
            results.filter_map(|(admin, result)| Some((admin, result.err()?))).collect();
        if !failed.is_empty() {
            return Err(RetireNodeError { failed });
        }
        suspension.keep();
        Ok(())
    }
}
