//! What the other mosaik crates use, and programs do not. Not a stable API.

use crate::{CollectionConfig, StoreId};
pub use crate::{
    batch::Batch,
    cell::CellExt,
    common_methods::{InStore, MarkState, Reopenable},
    eventual::when::last_full_member,
    feed::{Feed, FeedEvent, FeedKeys, FeedSince, FeedValues},
    key::encoded_size,
    lock::client::{ClientClaim, ClientClaims, LockExt},
    log::LogExt,
    map::MapExt,
    queue::{QueueExt, job::TransactionReceipts, scan::QueueScan},
    request_ids::{Applied, Attempt, Progress, RequestId, Retention},
    selection::KeySelection,
    set::SetExt,
    store::StoreExt,
    store_transaction::{Encoded, StoreTransactionExt},
    subscriptions::Ticks,
    transaction::TransactionExt,
    versioned::MapVersions,
    when::WhenExt,
};

/// Converts `store` to an id, and keeps its text as the default name.
pub fn resolve(config: CollectionConfig, store: impl Into<StoreId>) -> (StoreId, CollectionConfig) {
    config.resolve(store)
}
