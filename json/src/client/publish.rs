//! Decides when a `pub` gives up, and keeps it off nodes that have lost their subscribers (JSON-16).

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::PeerId;

use super::router::Route;
use crate::{
    error::{Error, Reason},
    wait::{SECOND, lock},
};

/// The longest search for a node that is not cut off. Streams also work without any quorum.
const SEARCH: Duration = SECOND;
/// The time without a search after one has failed.
const SEARCH_PAUSE: Duration = Duration::from_secs(10);

/// The attempts of one `pub`. Times are uptimes.
pub(super) struct Attempts {
    search: Search,
    /// The nodes that have waited for a consumer in vain.
    refused: BTreeSet<PeerId>,
}

#[derive(Clone, Copy)]
enum Search {
    /// It begins with the first refusal, and then takes this long.
    Ready(Duration),
    Until(Duration),
    Over,
}

impl Attempts {
    pub(super) fn new(timeout: Duration, may_choose_node: bool) -> Self {
        let search =
            if may_choose_node { Search::Ready(SEARCH.min(timeout / 4)) } else { Search::Over };
        Self { search, refused: BTreeSet::new() }
    }

    /// Returns the cursor of the next attempt, which asks a node that is cut off to refuse it.
    pub(super) fn cursor(&mut self, route: &Route, now: Duration) -> Option<u64> {
        let mut next_search = lock(&route.next_search);
        match self.search {
            Search::Until(end) if end <= now => *next_search = now + SEARCH_PAUSE,
            Search::Ready(_) | Search::Until(_) if *next_search <= now => return Some(0),
            _ => {}
        }
        self.search = Search::Over;
        None
    }

    /// Returns true if each node has waited for a consumer, and one of them twice.
    pub(super) fn is_final(&mut self, error: &Error, node: PeerId, now: Duration) -> bool {
        if !error.has(Reason::CutOff) {
            return !self.refused.insert(node);
        }
        if let Search::Ready(time) = self.search {
            self.search = Search::Until(now + time);
            // This node may have the only consumer, so it needs another turn.
            self.refused.clear();
        }
        false
    }
}
