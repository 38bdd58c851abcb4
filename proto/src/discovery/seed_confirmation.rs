//! Confirms that enough seeds still answer, before a group bootstraps (DISC-81).
//!
//! A connection outlives the beginning of a partition by seconds, so it proves nothing. A sync round
//! that begins now does, and also tells both ends which groups the other has opened.

use alloc::vec::Vec;

use super::{connect_reasons::ConnectReason, context::Cx, peer_search::Search};
use crate::{
    ids::{LinkId, PeerId},
    support::sorted::SortedMap,
};

/// A confirmation in progress. It lasts until enough have answered, however long that takes.
#[derive(Debug, Default)]
pub(super) struct SeedConfirmation {
    seeds: SortedMap<PeerId, Progress>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    NotAsked,
    /// A round has begun on this connection.
    Asked(LinkId),
    Answered,
}

impl SeedConfirmation {
    pub(super) fn is_complete(&self, search: &Search, cx: &Cx<'_>) -> bool {
        search.are_enough_seeds(cx.catalog, |seed| {
            *seed == cx.me || self.seeds.get(seed) == Some(&Progress::Answered)
        })
    }

    /// Has the visible seeds dialled. Returns the connections on which a round has yet to begin.
    pub(super) fn unasked(&mut self, search: &Search, cx: &mut Cx<'_>) -> Vec<(PeerId, LinkId)> {
        // A seed that restarts without its key leaves a former one behind.
        self.seeds.retain(|peer, _| {
            let is_seed = search.is_seed(peer);
            if !is_seed {
                cx.release(*peer, ConnectReason::Confirmation);
            }
            is_seed
        });
        let mut unasked = Vec::new();
        let me = cx.me;
        for seed in search.seeds().filter(|seed| *seed != me) {
            let link = cx.connections.link(&seed);
            if link.is_none() && cx.catalog.signed(&seed).is_none() {
                // The topology dials a seed that is not visible.
                continue;
            }
            cx.want(seed, ConnectReason::Confirmation, Vec::new());
            let progress = *self.seeds.entry(seed).or_insert(Progress::NotAsked);
            let is_unasked =
                |link: &LinkId| ![Progress::Answered, Progress::Asked(*link)].contains(&progress);
            unasked.extend(link.filter(is_unasked).map(|link| (seed, link)));
        }
        unasked
    }

    pub(super) fn on_round_begun(&mut self, seed: PeerId, link: LinkId) {
        self.seeds.insert(seed, Progress::Asked(link));
    }

    /// Records the answer to the round that this node has begun last on `link`.
    pub(super) fn on_answer(&mut self, link: LinkId) {
        for (_, progress) in &mut self.seeds {
            if *progress == Progress::Asked(link) {
                *progress = Progress::Answered;
            }
        }
    }

    /// Releases the connections.
    pub(super) fn end(self, cx: &mut Cx<'_>) {
        for seed in self.seeds.keys() {
            cx.release(*seed, ConnectReason::Confirmation);
        }
    }
}
