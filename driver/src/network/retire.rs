//! `network.retire()`: removes a node from all its groups.

use futures_util::future::join_all;

use super::Network;
use crate::groups::{Admin, RetireNodeError};

impl Network {
    /// Removes this node permanently from every group, collection and store that it has open, as
    /// [`Admin::retire`] does. Resolves when every group has removed the node or failed to.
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
    pub async fn retire(&self) -> Result<(), RetireNodeError> {
        let admins = self.groups.admins();
        let results = join_all(admins.iter().map(Admin::retire)).await;
        let results = admins.into_iter().zip(results);
        let failed: Vec<_> =
            results.filter_map(|(admin, result)| Some((admin, result.err()?))).collect();
        if failed.is_empty() { Ok(()) } else { Err(RetireNodeError { failed }) }
    }
}
