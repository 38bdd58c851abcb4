//! The rankings that the builders of consumers and callers share.

use std::panic::{AssertUnwindSafe, catch_unwind};

use mosaik_proto::{discovery::PeerInfo, functions::Ranking, ids::Tag};

/// Ranks peers by the application's function. A peer for which it panics comes last.
pub(crate) fn by_function(rank: impl Fn(&PeerInfo) -> u32 + Send + Sync + 'static) -> Ranking {
    Ranking::new(move |peer| catch_unwind(AssertUnwindSafe(|| rank(peer))).unwrap_or(u32::MAX))
}

/// Ranks the peers that have all these tags before the others.
pub(crate) fn by_tags(tags: Vec<Tag>) -> Ranking {
    Ranking::by_record(move |peer| u32::from(!tags.iter().all(|tag| peer.tags().contains(tag))))
}
