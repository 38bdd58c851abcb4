//! `network.retire()`: removes a node from all its groups.

use futures_util::future::join_all;

use super::Network;
use crate::groups::{Admin, RetireNodeError};

impl Network {
    /// Retires this node from every group, collection and store that it has open, as [`Admin::retire`]
    /// does. Call it before [`shutdown`](Self::shutdown) when the node will not return, and before dropping
    /// the handles: a group that is not open is not affected.
    ///
    /// # Errors
    /// [`RetireNodeError`] lists the groups that still need this node. The call can be repeated.
    pub async fn retire(&self) -> Result<(), RetireNodeError> {
        let admins = self.groups.admins();
        let results = join_all(admins.iter().map(Admin::retire)).await;
        let results = admins.into_iter().zip(results);
        let failed: Vec<_> =
            results.filter_map(|(admin, result)| Some((admin, result.err()?))).collect();
        if failed.is_empty() { Ok(()) } else { Err(RetireNodeError { failed }) }
    }
}
