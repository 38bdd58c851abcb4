//! Anti-entropy sync, which merges two catalogs in two round trips.

use alloc::vec::Vec;

use super::{
    Catalog, CommandError, PeerEntryVersion,
    clocks::Clocks,
    context::Cx,
    frames::{Listed, ListedVersion, Range},
    redials::Redials,
    repair,
    requests::Requests,
    send_queue::{Gossip, SendQueue, SyncFrame},
    timer::Timer,
    topology::Topology,
};
use crate::{
    ids::{LinkId, PeerId, RequestId},
    limits,
    support::sorted::{SortedMap, SortedSet},
    time::Now,
    wire::CloseCode,
};

/// The sync rounds that this node has started, at most one on each connection.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    by_link: SortedMap<LinkId, Round>,
}

#[derive(Debug)]
struct Round {
    nonce: u64,
    /// True while only the fingerprint was sent.
    probed: bool,
    /// The requests that complete with this round.
    requests: SortedSet<RequestId>,
}

/// The result of comparing our version of one peer's record with the remote list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Same,
    Send,
    Need,
    /// The peer is marked down here, but not by the sender of the list.
    Alive,
}

impl Rounds {
    /// Returns the connections that have a round.
    pub(super) fn links(&self) -> impl Iterator<Item = &LinkId> {
        self.by_link.keys()
    }

    pub(super) fn contains(&self, link: LinkId) -> bool {
        self.by_link.contains_key(&link)
    }

    pub(super) fn is_running(&self, link: LinkId, nonce: u64) -> bool {
        self.by_link.get(&link).is_some_and(|round| round.nonce == nonce)
    }

    /// Returns true if a request completes with the round on `link`.
    pub(super) fn has_requests(&self, link: LinkId) -> bool {
        self.by_link.get(&link).is_some_and(|round| !round.requests.is_empty())
    }

    /// Starts a sync round. Returns false if one is in progress; waiting requests then start another
    /// when it ends.
    pub(super) fn begin(
        &mut self,
        link: LinkId,
        requests: &mut Requests,
        topology: &Topology,
        clocks: &Clocks,
        cx: &mut Cx<'_>,
    ) -> bool {
        let Some(&SendQueue { peer, gossip, .. }) = cx.connections.queue(link) else {
            return false;
        };
        if self.contains(link) {
            return false;
        }
        let nonce = cx.rng.next_u64();
        let requests = requests.attach(peer);
        // A request needs the guarantee of a full list (DISC-10). Other rounds avoid a long one.
        let long = cx.catalog.held_count() > limits::SYNC_PROBE;
        let repairs = gossip == Gossip::Active && !topology.is_small(cx);
        let frame = match gossip {
            _ if !requests.is_empty() => SyncFrame::Have { nonce, after: None },
            Gossip::Flood if long => SyncFrame::Probe(nonce),
            Gossip::Flood => SyncFrame::Have { nonce, after: None },
            _ if long || repairs || topology.is_large() => {
                repair::digest(nonce, clocks.dated(cx.now), cx)
            }
            _ => SyncFrame::Have { nonce, after: None },
        };
        let probed = matches!(frame, SyncFrame::Probe(_));
        cx.connections.update(link, |queue| queue.begin(frame));
        self.by_link.insert(link, Round { nonce, probed, requests });
        cx.arm(Timer::Round(link), limits::SYNC_TIMEOUT);
        true
    }

    /// Sends the full version list after the peer reported that the fingerprints differ.
    pub(super) fn on_list(&mut self, link: LinkId, nonce: u64, cx: &mut Cx<'_>) {
        let round = self.by_link.get_mut(&link).filter(|round| round.nonce == nonce);
        if round.is_some_and(|round| core::mem::replace(&mut round.probed, false)) {
            send_list(link, nonce, cx);
        }
    }

    /// Ends a round that the peer has confirmed, and returns the requests that complete with it.
    pub(super) fn end(&mut self, link: LinkId, cx: &mut Cx<'_>) -> SortedSet<RequestId> {
        cx.timers.cancel(&Timer::Round(link));
        if let Some(queue) = cx.connections.queue_mut(link) {
            queue.served = true;
        }
        self.by_link.remove(&link).map(|round| round.requests).unwrap_or_default()
    }

    /// Drops a round that timed out, and returns true if there was one. Requests have their own
    /// deadlines.
    pub(super) fn on_timeout(&mut self, link: LinkId) -> bool {
        self.by_link.remove(&link).is_some()
    }

    /// Abandons the sync round of a closed connection. Each request is retried once (DISC-13).
    pub(super) fn abandon(&mut self, link: LinkId, requests: &mut Requests, cx: &mut Cx<'_>) {
        cx.timers.cancel(&Timer::Round(link));
        cx.timers.cancel(&Timer::Repair(link));
        let Some(round) = self.by_link.remove(&link) else { return };
        for request in round.requests {
            if !requests.try_again(request) {
                requests.finish(request, Err(CommandError::LinkLost), cx);
            }
        }
    }
}

/// Queues the full version list of a round that is in progress.
pub(super) fn send_list(link: LinkId, nonce: u64, cx: &mut Cx<'_>) {
    cx.connections.update(link, |queue| queue.begin(SyncFrame::Have { nonce, after: None }));
}

/// Responds to a version list: queues the items that the peer lacks, and requests those that are
/// newer there.
pub(super) fn answer_have(
    link: LinkId,
    range: Range,
    versions: &[ListedVersion],
    clocks: &Clocks,
    redials: &mut Redials,
    cx: &mut Cx<'_>,
) {
    let dated = clocks.dated(cx.now);
    let mut send = Vec::new();
    let mut need = Vec::new();
    let mut alive = Vec::new();
    let mut theirs = versions.iter().peekable();
    let mut walked = versions.len() as u64;
    for peer in cx.catalog.range(range.after, range.upto) {
        walked += 1;
        while let Some(unknown) = theirs.next_if(|(other, ..)| *other < peer) {
            need.extend(wanted(unknown));
        }
        let listed = theirs.next_if(|(other, ..)| *other == peer);
        let listed = listed.map(|(_, version, listed)| (*version, *listed));
        match compare(&peer, listed, cx.catalog, dated) {
            Verdict::Same => {}
            Verdict::Send => send.push(peer),
            Verdict::Need => need.push(peer),
            Verdict::Alive => alive.push(peer),
        }
    }
    need.extend(theirs.filter_map(wanted));
    let Some(queue) = cx.connections.queue_mut(link) else { return };
    if !queue.charge(cx.now.mono, walked) {
        return cx.close(link, CloseCode::BUSY);
    }
    for peer in send {
        queue.promise(peer);
    }
    cx.connections.wake(link);
    if range.last || !need.is_empty() {
        let mark = SyncFrame::Need { nonce: range.nonce, last: range.last, peers: need };
        cx.mark(link, mark);
    }
    for peer in alive {
        redials.reported_alive(peer, cx);
    }
}

fn compare(
    peer: &PeerId,
    theirs: Option<(PeerEntryVersion, Listed)>,
    catalog: &Catalog,
    dated: Now,
) -> Verdict {
    let mine = catalog.listed(dated, peer).map(|(_, listed)| listed);
    let Some((version, theirs)) = theirs else {
        let known = matches!(mine, Some(Listed::Entry | Listed::Tombstone));
        return if known { Verdict::Send } else { Verdict::Same };
    };
    let ended = matches!(theirs, Listed::Tombstone | Listed::Floor);
    let rank = Some((version, ended));
    let ours = catalog.rank(peer);
    if ours > rank {
        Verdict::Send
    } else if ours < rank {
        let given = matches!(theirs, Listed::Entry | Listed::Tombstone);
        if given { Verdict::Need } else { Verdict::Same }
    } else {
        match (theirs, mine) {
            (Listed::Down, Some(Listed::Entry)) => Verdict::Send,
            (Listed::Entry, Some(Listed::Down)) => Verdict::Alive,
            _ => Verdict::Same,
        }
    }
}

/// Queues the items that the responder requested, followed by `Done` after the last request.
pub(super) fn answer_need(
    link: LinkId,
    nonce: u64,
    last: bool,
    peers: Vec<PeerId>,
    cx: &mut Cx<'_>,
) {
    let Some(queue) = cx.connections.queue_mut(link) else { return };
    if !queue.charge(cx.now.mono, peers.len() as u64) {
        return cx.close(link, CloseCode::BUSY);
    }
    for peer in peers {
        if cx.catalog.rank(&peer).is_some() {
            queue.promise(peer);
        }
    }
    cx.connections.wake(link);
    if last {
        cx.mark(link, SyncFrame::Done(nonce));
    }
}

/// Returns the id of a listed peer that is unknown here, if the sender can provide its item.
const fn wanted((peer, _, listed): &ListedVersion) -> Option<PeerId> {
    match listed {
        Listed::Entry | Listed::Tombstone => Some(*peer),
        Listed::Down | Listed::Floor => None,
    }
}
