//! What the other mosaik crates use, and programs do not. Not a stable API.

use crate::{CollectionConfig, StoreId};
pub use crate::{
    batch::Batch,
    common_methods::{MarkState, Reopenable},
    content::map::Snapshot,
    eventual::when::last_full_member,
    feed::{Feed, FeedEvent, FeedKeys, FeedSince, FeedValues},
    key::{encode_key, encode_value},
    lock::client::{ClientClaim, ClientClaims},
    prefix::{Bounds, after_prefix},
    raw_map::RawMap,
    request_ids::{Applied, Attempt, Progress, RequestId, Retention},
    selection::KeySelection,
    store_transaction::Encoded,
    subscriptions::Ticks,
};

/// Converts `store` to an id, and keeps its text as the default name.
pub fn resolve(config: CollectionConfig, store: impl Into<StoreId>) -> (StoreId, CollectionConfig) {
    config.resolve(store)
}
