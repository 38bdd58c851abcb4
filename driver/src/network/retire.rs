//! `network.retire()`: removes a node from all its groups, and checks what else it stores.

use std::sync::Arc;

use futures_util::future::join_all;

use super::Network;
use crate::{
    functions::suspension::Suspension,
    groups::{Admin, DataAtRisk, RetireNodeError, audit::Audit},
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
    /// until then, because only an open group can move to other nodes.
    ///
    /// # Cancel safety
    /// If the future is dropped, the node may have been removed from some groups only. Call it
    /// again to finish.
    ///
    /// # Errors
    /// [`RetireNodeError`] lists the groups that still need this node, including those in its data
    /// directory that are not open. Keep the directory, follow the remedy in the message, and retry.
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
        let functions = Arc::clone(&self.functions().registry);
        let suspension = Suspension::begin(functions, |time| self.local.sleep(time)).await;
        let admins = self.groups().admins();
        let results = join_all(admins.iter().map(Admin::retire)).await;
        let results = admins.into_iter().zip(results);
        let failed: Vec<_> =
            results.filter_map(|(admin, result)| Some((admin, result.err()?))).collect();
        let closed = self.audit().await.of_retirement().await;
        if !failed.is_empty() || !closed.is_empty() {
            return Err(RetireNodeError { failed, closed });
        }
        suspension.keep();
        Ok(())
    }

    /// Checks the data that [`Admin::redundant`] cannot see, as `mosaik groups --wait redundant` does.
    /// Call it on every host before you stop or replace one, and continue only if the result is empty.
    ///
    /// It returns the stored groups that are not open, if they have fewer than three voters or one
    /// that is unreachable or no longer stores them. It reads their files, and returns those
    /// that are corrupt. It also returns the open collections that have damage which is not repaired
    /// yet, or are empty while other types have data under their name. Cancel safe.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: mosaik::Network) {
    /// for group in network.data_at_risk().await {
    ///     eprintln!("{group}");
    /// }
    /// # }
    /// ```
    pub async fn data_at_risk(&self) -> Vec<DataAtRisk> {
        self.audit().await.of_redundancy().await
    }

    pub(crate) async fn audit(&self) -> Audit<'_> {
        self.shared.budget.proceed_if_stopping().await;
        Audit::begin(&self.groups().registry, &**self.eventual()).await
    }
}
