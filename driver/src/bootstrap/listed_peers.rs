//! Combines the reports of a node's address books into one set of candidates (DISC-65).

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{Arc, Mutex, Weak},
};

use mosaik_proto::{
    NetworkId, PeerId,
    discovery::{Candidate, CandidateSource, EndpointAddr, SearchEvent},
    internal::sorted::SortedMap,
};

use super::address_book::Found;
use crate::{shared::Shared, sync::watch::lock};

/// The peers that each subscription lists now. The limits of the books bound them.
pub(super) struct ListedPeers {
    shared: Weak<Shared>,
    is_tcp_only: bool,
    listings: Mutex<Listings>,
}

type Listings = SortedMap<(PeerId, Book), BTreeSet<SocketAddr>>;

/// Identifies a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Book {
    Process,
    Host,
    /// The processes of this host that share this member id with the node (DISC-83).
    Members(NetworkId),
    /// mDNS, under this discovery id.
    Lan(NetworkId),
}

impl ListedPeers {
    pub(super) fn new(shared: &Arc<Shared>, is_tcp_only: bool) -> Arc<Self> {
        Arc::new(Self { shared: Arc::downgrade(shared), is_tcp_only, listings: Mutex::default() })
    }

    /// Returns the callback for a subscription that reports departures.
    pub(super) fn callback(self: &Arc<Self>, book: Book) -> Found {
        let this = Arc::clone(self);
        Arc::new(move |peers| {
            this.change(|listings| {
                for EndpointAddr { id, addrs } in peers {
                    if addrs.is_empty() {
                        listings.remove(&(id, book));
                    } else {
                        listings.insert((id, book), addrs);
                    }
                }
            });
        })
    }

    /// Forgets the peers of all subscriptions but those of mDNS under these discovery ids.
    pub(super) fn keep_only_lan(&self, ids: &BTreeSet<NetworkId>) {
        self.change(|listings| {
            listings.retain(|(_, book), _| matches!(book, Book::Lan(id) if ids.contains(id)));
        });
    }

    fn change(&self, change: impl FnOnce(&mut Listings)) {
        let Some(shared) = self.shared.upgrade() else { return };
        // The lock also covers the report, so that no older set overtakes this one.
        let mut listings = lock(&self.listings);
        change(&mut listings);
        let mut peers: Vec<EndpointAddr> = Vec::new();
        for ((id, _), addrs) in listings.iter() {
            // A dial looks these addresses up again. If discovery had them, a seed that responds
            // at the same address over TCP would be no news, and would wait for the backoff.
            let addrs = addrs.iter().copied().filter(|_| !self.is_tcp_only);
            match peers.last_mut().filter(|last| last.id == *id) {
                Some(last) => last.addrs.extend(addrs),
                None => peers.push(EndpointAddr::new(*id, addrs)),
            }
        }
        let members = listings.keys().filter(|(_, book)| matches!(book, Book::Members(_)));
        let mut processes: BTreeSet<_> = members.map(|(peer, _)| *peer).collect();
        shared.policy(|policy| processes.retain(|peer| policy.may_try(peer)));
        shared.report_search(SearchEvent::Processes(processes));
        let candidates = peers.into_iter().map(Candidate::peer).collect();
        shared.report_search(SearchEvent::Candidates(CandidateSource::Books, candidates));
    }
}
