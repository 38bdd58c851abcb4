//! Polls the nodes of one network for reports, on any async runtime.
//!
//! The polling rate is bounded regardless of the size of the network: some nodes are polled
//! continuously, and the others in rotation.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use mosaik::{
    Cbor, CloseCode, Digest, PeerId,
    discovery::Catalog,
    driver::Network,
    functions::{Caller, caller::CallError},
    futures::{StreamExt, stream::FuturesUnordered},
    inspect::{self, Cause, Report, Request},
    proto::time::{Instant, Now},
    tickets::Refusal,
};
use mosaik_proto::internal::sorted::sort;

use super::{
    reports::{NetworkReports, NodeRecord, Run, State},
    retention,
};

/// The interval between requests to a node, and between checks of the catalog.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long to wait for a response, plus two round trips, before a node counts as unresponsive.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(800);
/// The response deadline when a connection may have to be opened first, or the report is large.
const SLOW_RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout after which a request is abandoned.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before polling a node again after it refused a request.
const REFUSED_RETRY_DELAY: Duration = Duration::from_secs(10);
/// The maximum number of nodes that are polled continuously.
const MAX_CONTINUOUS_POLLS: usize = 40;
/// The maximum number of other nodes that are polled concurrently.
const MAX_CONCURRENT_POLLS: usize = 128;
/// How many already polled nodes of the rotation are polled again in each interval.
const REPOLLS_PER_INTERVAL: usize = 3;
/// The number of topics to request from a node per interval. A node with more sends full reports
/// less often.
const TOPICS_PER_POLL: usize = 100;

type Reports = Caller<Cbor<Request>, Cbor<Report>>;

/// The monitoring client for one network.
pub(super) struct Poller {
    pub(super) network: Network,
    clock: Box<dyn Fn() -> Now + Send + Sync>,
    survey: Mutex<NetworkReports>,
}

/// Tracks which nodes are being polled, and when each was last polled.
#[derive(Default)]
struct Schedule {
    followed: BTreeSet<PeerId>,
    visiting: BTreeSet<PeerId>,
    visited: BTreeMap<PeerId, Instant>,
}

impl Poller {
    pub(super) fn new(
        network: &Network,
        label: Option<String>,
        clock: impl Fn() -> Now + Send + Sync + 'static,
    ) -> Arc<Self> {
        let survey =
            Mutex::new(NetworkReports::new(*network.network_id(), label, network.local().id()));
        Arc::new(Self { network: network.clone(), clock: Box::new(clock), survey })
    }

    /// Returns a copy of the data collected so far.
    pub(super) fn survey(&self) -> NetworkReports {
        NetworkReports { now: self.now(), ..self.lock().clone() }
    }

    /// Sets the keys of the nodes that allow local inspection.
    pub(super) fn set_keys(&self, keys: BTreeMap<PeerId, Digest>) {
        self.lock().keys = Arc::new(keys);
    }

    /// Returns the state of a node, if it is listed.
    pub(super) fn state(&self, peer: &PeerId) -> Option<State> {
        let mut survey = self.lock();
        survey.now = self.now();
        survey.nodes.get(peer).map(|node| survey.state(peer, node))
    }

    /// Polls nodes until the client's own node shuts down.
    pub(super) async fn run(self: Arc<Self>) {
        let (mut schedule, mut asking) = (Schedule::default(), FuturesUnordered::new());
        while let Some(own) = self.network.inspect().await {
            let catalog = self.network.discovery().catalog();
            let left = self.announced_departures(&catalog).await;
            let departed = self.earlier_departures().await;
            let pause = {
                let mut survey = self.lock();
                (survey.own, survey.departed) = (Arc::new(own), departed);
                survey.update(&catalog, &left, self.now());
                retention::forget_gone(&mut survey.nodes, self.now());
                let next = schedule.next(&survey, self.now());
                asking.extend(next.into_iter().map(|(peer, stay)| self.visit(peer, stay)));
                if survey.nodes.is_empty() { POLL_INTERVAL / 5 } else { POLL_INTERVAL }
            };
            let mut pause = pin!(self.network.local().sleep(pause));
            loop {
                tokio::select! {
                    biased;
                    _ = &mut pause => break,
                    Some(peer) = asking.next() => schedule.done(&peer),
                }
            }
        }
    }

    /// Returns the nodes that are no longer in the catalog because they have shut down.
    async fn announced_departures(&self, catalog: &Catalog) -> Vec<PeerId> {
        let is_open =
            |(peer, node): &(&PeerId, &NodeRecord)| !node.has_left && catalog.get(peer).is_none();
        let absent = Vec::from_iter(self.lock().nodes.iter().filter(is_open).map(|(it, _)| *it));
        let mut left = Vec::new();
        for peer in absent {
            left.extend(self.network.discovery().time_since_leave(peer).await.map(|_| peer));
        }
        left
    }

    /// Returns the missed peers that shut down before this client saw them. Their leave messages
    /// come with the catalog (DISC-36).
    async fn earlier_departures(&self) -> BTreeMap<PeerId, Duration> {
        let missed = self.lock().missed();
        let mut departed = BTreeMap::new();
        for peer in missed {
            let age = self.network.discovery().time_since_leave(peer).await;
            departed.extend(age.map(|age| (peer, age)));
        }
        departed
    }

    /// Polls a node until its rates are known or, if `stay` is set, until it leaves.
    async fn visit(&self, peer: PeerId, stay: bool) -> PeerId {
        let mut caller = None;
        let mut refused_until = Instant::ZERO;
        for round in 0_usize.. {
            let Some(node) = self.with(&peer, |node| node.clone()) else { break };
            // A node that restarts has a new key, or another setting.
            if caller.take_if(|(run, _)| *run != node.run()).is_some() {
                refused_until = Instant::ZERO;
            }
            let (run, reports) =
                caller.get_or_insert_with(|| (node.run(), self.caller(peer, node.key)));
            let is_new = round == 0 || node.is_outdated;
            let every = 1 + node.topics.len() / TOPICS_PER_POLL;
            let full = is_new || !node.is_known() || round.is_multiple_of(every);
            let mut request = if full { Request::FULL } else { Request::BRIEF };
            request.key = node.key;
            let asked = self.now();
            let asks = node.gives_reports() && !node.is_stopping && refused_until <= asked;
            let slow = is_new || asks && (node.refusal.is_some() || full && every > 1);
            let timeout = if slow { SLOW_RESPONSE_TIMEOUT } else { RESPONSE_TIMEOUT };
            let due = asked + timeout + 2 * node.rtt.unwrap_or_default();
            // The copy shares the topics, which a new report would otherwise have to clone.
            drop(node);
            self.with(&peer, |node| *node.due.get_or_insert(due));
            let ask = async {
                if !asks {
                    self.ping(peer).await;
                } else if let Err(refusal) = self.request_report(reports, peer, request).await {
                    refused_until = self.now() + REFUSED_RETRY_DELAY;
                    self.answered(&peer, |node| node.close(Some(refusal)));
                }
            };
            tokio::select! {
                biased;
                () = ask => {}
                () = self.end_of_run(&peer, *run) => {}
            }
            let more = |node: &mut NodeRecord| {
                stay || node.report.is_some() && node.due.is_none() && !node.is_known()
            };
            if self.with(&peer, more) != Some(true)
                || !self.network.local().sleep(POLL_INTERVAL).await
            {
                break;
            }
        }
        peer
    }

    /// Resolves when a node is gone or has restarted, so that it will not answer an earlier request.
    async fn end_of_run(&self, peer: &PeerId, run: Run) {
        while self.network.local().sleep(POLL_INTERVAL / 2).await
            && self.with(peer, |node| node.run()) == Some(run)
        {}
    }

    /// Returns a caller that reaches only `peer`, so that no other node sees its key.
    fn caller(&self, peer: PeerId, key: Option<Digest>) -> Reports {
        let function = if key.is_some() { inspect::LOCAL_FUNCTION } else { inspect::FUNCTION };
        let caller = self.network.functions().caller().with_function_id(function);
        let caller = caller.require(move |it| it.id() == peer).with_idempotent(true);
        caller.with_call_timeout(TIMEOUT).build()
    }

    /// Requests one report. Fails with the reason if the node refuses it or it cannot be decoded.
    async fn request_report(
        &self,
        reports: &Reports,
        peer: PeerId,
        request: Request,
    ) -> Result<(), (Cause, String)> {
        tokio::select! {
            biased;
            _ = reports.when().online() => {}
            _ = self.network.local().sleep(TIMEOUT) => {}
        }
        let asked = (self.clock)().wall.0;
        // A plain call would wait for another handler in place of one that is shutting down.
        let Some((_, response)) = pin!(reports.call_all(&Cbor(request))).next().await else {
            return Ok(());
        };
        match response {
            Ok(Cbor(report)) => {
                // The node read its clock between request and response, so only an offset outside
                // that interval is skew.
                let nearest = report.wall_ms.max(asked).min((self.clock)().wall.0);
                let ahead = report.wall_ms.wrapping_sub(nearest).cast_signed();
                self.answered(&peer, |node| {
                    node.clock_ms = Some(ahead);
                    node.take(report, request.topics);
                });
                Ok(())
            }
            Err(CallError::Rejected(why)) => match why.error_code {
                CloseCode::FUNCTION_NOT_FOUND | CloseCode::FUNCTION_STOPPED => Ok(()),
                CloseCode::FUNCTION_DRAINING => {
                    self.answered(&peer, |node| node.is_stopping = true);
                    Ok(())
                }
                CloseCode::FUNCTION_NOT_ALLOWED => {
                    Err((Cause::Other, "this client is not allowed to inspect the node".into()))
                }
                code => {
                    let cause = Refusal::of(code).map_or(Cause::Other, |_| Cause::Ticket);
                    Err((cause, why.to_string().replace("refused by the peer: ", "")))
                }
            },
            Err(CallError::Decode(_)) => {
                Err((Cause::Other, "cannot decode the node's report; upgrade the CLI".into()))
            }
            // The request stays outstanding, so the node will be shown as unresponsive.
            Err(_) => Ok(()),
        }
    }

    /// Checks that a node without reports is alive, using a catalog sync, which every version
    /// supports.
    async fn ping(&self, peer: PeerId) {
        if self.network.discovery().sync_with(peer).await.is_err() {
            return;
        }
        let link = self.lock().own.links.iter().find(|link| link.peer == peer).copied();
        let now = self.now();
        self.answered(&peer, |node| {
            node.clock_ms = link.and_then(|link| link.clock_ms);
            // The key of a node that has just restarted may not have been read yet.
            let awaits_key = node.returned.is_some_and(|at| now < at + SLOW_RESPONSE_TIMEOUT);
            if !(node.gives_reports() || node.is_stopping || awaits_key) {
                node.close(None);
            }
        });
        // A sync transfers the whole catalog, so large networks are pinged less often.
        let pauses = self.lock().nodes.len() / (2 * MAX_CONTINUOUS_POLLS);
        self.network.local().sleep(POLL_INTERVAL * 4 * pauses as u32).await;
    }

    fn answered(&self, peer: &PeerId, change: impl FnOnce(&mut NodeRecord)) {
        let (now, rtt) = (self.now(), self.network.discovery().catalog().rtt(peer));
        self.with(peer, |node| {
            node.answered(now, rtt);
            change(node);
        });
    }

    /// Runs `act` on the record of a node, unless the node has left.
    fn with<T>(&self, peer: &PeerId, act: impl FnOnce(&mut NodeRecord) -> T) -> Option<T> {
        self.lock().nodes.get_mut(peer).filter(|node| node.gone.is_none()).map(act)
    }

    fn now(&self) -> Instant {
        (self.clock)().mono
    }

    fn lock(&self) -> MutexGuard<'_, NetworkReports> {
        self.survey.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Schedule {
    /// Returns the nodes to start polling now, each with whether to poll it continuously.
    fn next(&mut self, survey: &NetworkReports, now: Instant) -> Vec<(PeerId, bool)> {
        self.visited.retain(|peer, _| survey.nodes.contains_key(peer));
        let idle = survey.nodes.iter().filter(|(peer, node)| {
            node.gone.is_none() && !self.followed.contains(peer) && !self.visiting.contains(peer)
        });
        // Nodes that report go first, and among them members of groups, whose loss matters most.
        let ranked = idle.map(|(peer, node)| {
            (
                !node.gives_reports(),
                self.visited.get(peer).copied(),
                node.entry.groups().is_empty(),
                *peer,
            )
        });
        let mut ranked: Vec<_> = ranked.collect();
        sort(&mut ranked);
        let (mut next, mut revisits) = (Vec::new(), 0);
        for (private, visited, _, peer) in ranked {
            let stay = self.followed.len() < MAX_CONTINUOUS_POLLS;
            if stay {
                self.followed.insert(peer);
            } else if !private
                && self.visiting.len() < MAX_CONCURRENT_POLLS
                && revisits < REPOLLS_PER_INTERVAL
            {
                revisits += usize::from(visited.is_some());
                self.visiting.insert(peer);
                self.visited.insert(peer, now);
            } else {
                break;
            }
            next.push((peer, stay));
        }
        next
    }

    fn done(&mut self, peer: &PeerId) {
        self.followed.remove(peer);
        self.visiting.remove(peer);
    }
}
