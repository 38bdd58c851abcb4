//! [`CatalogWatch`], which follows the peer catalog.

use std::{pin::pin, sync::Arc};

use futures_util::future::{Either, select};

use super::error::Error;
use crate::shared::{Shared, catalog::Catalog};

/// Follows the peer catalog, like the receiver of a watch channel. Several changes may be seen as
/// one, but none is missed.
///
/// # Examples
/// ```no_run
/// # async fn example(network: mosaik::Network) {
/// let mut watch = network.discovery().catalog_watch();
/// while watch.changed().await.is_ok() {
///     println!("{} peers", watch.borrow().peers_count());
/// }
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct CatalogWatch {
    shared: Arc<Shared>,
    /// The last version of the catalog that was marked as seen.
    seen: u64,
}

impl CatalogWatch {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        let mut watch = Self { shared, seen: 0 };
        watch.borrow_and_update();
        watch
    }

    /// Waits until the catalog differs from the one that was last seen, and marks it as seen.
    /// Cancel safe.
    ///
    /// # Errors
    /// [`Error::ShuttingDown`] once the node shuts down.
    pub async fn changed(&mut self) -> Result<(), Error> {
        let Self { shared, seen } = self;
        shared.budget.proceed_if_stopping().await;
        let last = *seen;
        let changed = shared.catalog.version.until(|it| (*it != last).then_some(*it));
        match select(pin!(shared.until_stopping()), pin!(changed)).await {
            Either::Left(_) => Err(Error::ShuttingDown),
            Either::Right((version, _)) => {
                *seen = version;
                Ok(())
            }
        }
    }

    /// Returns a snapshot of the current catalog.
    #[must_use]
    pub fn borrow(&self) -> Catalog {
        self.shared.catalog()
    }

    /// Returns a snapshot of the current catalog, and marks it as seen.
    pub fn borrow_and_update(&mut self) -> Catalog {
        // This signs pending edits of the node's own entry, which counts as a change.
        self.shared.me();
        self.seen = self.shared.catalog.version.read(|version| *version);
        self.borrow()
    }
}
