//! The watcher: asks the nodes of one network for reports, on any runtime.
//!
//! Its work is bounded whatever the size of the network: some nodes are followed all the time, and the others are
//! visited in turn.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use mosaik::{
    Cbor, CloseCode, PeerId,
    driver::Network,
    functions::{Caller, caller::CallError},
    futures::{StreamExt, stream::FuturesUnordered},
    inspect::{self, Report, Request},
    proto::time::{Instant, Now},
};

use super::survey::{Sighting, Survey};

/// The pause between two questions to a node, and between two looks at the catalog.
const PAUSE: Duration = Duration::from_millis(500);
/// Time for an answer, besides two round trips, before a node counts as silent.
const PATIENCE: Duration = Duration::from_millis(800);
/// Time for an answer that may need a link first, or is large.
const LONG_PATIENCE: Duration = Duration::from_secs(3);
/// Time after which a question is given up.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The pause before a node that refused is asked again.
const REFUSED_PAUSE: Duration = Duration::from_secs(10);
/// Nodes that are followed all the time.
const FOLLOWED: usize = 40;
/// Visits to further nodes that run at once.
const VISITS: usize = 128;
/// Visits to nodes that were visited before, for each pause.
const REVISITS: usize = 3;
/// Topics that a node is asked for in each pause; one that has more is asked for them less often.
const TOPICS_PER_PAUSE: usize = 100;

type Reports = Caller<Cbor<Request>, Cbor<Report>>;

/// A guest in one network.
pub(super) struct Watcher {
    pub(super) network: Network,
    clock: Box<dyn Fn() -> Now + Send + Sync>,
    survey: Mutex<Survey>,
}

/// The nodes that are being asked, and those that are next.
#[derive(Default)]
struct Schedule {
    followed: BTreeSet<PeerId>,
    visiting: BTreeSet<PeerId>,
    visited: BTreeMap<PeerId, Instant>,
}

impl Watcher {
    pub(super) fn new(
        network: &Network,
        label: Option<String>,
        clock: impl Fn() -> Now + Send + Sync + 'static,
    ) -> Arc<Self> {
        let survey = Mutex::new(Survey::new(*network.network_id(), label, network.local().id()));
        Arc::new(Self { network: network.clone(), clock: Box::new(clock), survey })
    }

    /// The findings so far.
    pub(super) fn survey(&self) -> Survey {
        Survey { now: self.now(), ..self.lock().clone() }
    }

    /// Watches until the guest's node ends.
    pub(super) async fn run(self: Arc<Self>) {
        let (mut schedule, mut asking) = (Schedule::default(), FuturesUnordered::new());
        while let Some(own) = self.network.inspect().await {
            let pause = {
                let mut survey = self.lock();
                survey.own = Arc::new(own);
                survey.update(&self.network.discovery().catalog(), self.now());
                let next = schedule.next(&survey, self.now());
                asking.extend(next.into_iter().map(|(peer, stay)| self.visit(peer, stay)));
                if survey.nodes.is_empty() { PAUSE / 5 } else { PAUSE }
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

    /// Asks a node until its rates are known, or with `stay` until it is gone.
    async fn visit(&self, peer: PeerId, stay: bool) -> PeerId {
        let reports = self.network.functions().caller().with_function_id(inspect::FUNCTION);
        let reports = reports.require(move |it| it.id() == peer).with_call_timeout(TIMEOUT).build();
        let mut refused_until = Instant::ZERO;
        for round in 0_usize.. {
            let seen =
                self.with(&peer, |node| (node.gives_reports(), node.topics.len(), node.is_known()));
            let Some((open, topics, known)) = seen else { break };
            let every = 1 + topics / TOPICS_PER_PAUSE;
            let full = !known || round.is_multiple_of(every);
            let asks = open && refused_until <= self.now();
            let asked = self.now();
            self.with(&peer, |node| {
                let slow = round == 0 || asks && (node.refusal.is_some() || full && every > 1);
                let patience = if slow { LONG_PATIENCE } else { PATIENCE };
                node.due.get_or_insert_with(|| asked + patience + 2 * node.rtt.unwrap_or_default());
            });
            if !asks {
                self.ping(peer).await;
            } else if let Err(refusal) = self.ask(&reports, peer, full).await {
                refused_until = self.now() + REFUSED_PAUSE;
                self.answered(&peer, |node| node.close(Some(refusal)));
            }
            let more = |node: &mut Sighting| {
                stay || node.report.is_some() && node.due.is_none() && !node.is_known()
            };
            if self.with(&peer, more) != Some(true) || !self.network.local().sleep(PAUSE).await {
                break;
            }
        }
        peer
    }

    /// Asks for one report. Fails with the reason if the node answers and gives none.
    async fn ask(&self, reports: &Reports, peer: PeerId, full: bool) -> Result<(), String> {
        let asked = (self.clock)().wall.0;
        match reports.call(Cbor(if full { Request::FULL } else { Request::BRIEF })).await {
            Ok(Cbor(report)) => {
                // The node read its clock somewhere between question and answer; only the rest is a difference.
                let nearest = report.wall_ms.max(asked).min((self.clock)().wall.0);
                let ahead = report.wall_ms.wrapping_sub(nearest).cast_signed();
                self.answered(&peer, |node| {
                    node.clock_ms = Some(ahead);
                    node.take(report, full);
                });
                Ok(())
            }
            Err(CallError::Rejected(why)) => match why.error_code {
                CloseCode::FUNCTION_NOT_FOUND => Ok(()),
                CloseCode::FUNCTION_NOT_ALLOWED => {
                    Err("it is not among those who may inspect".into())
                }
                _ => Err(why.to_string().replace("refused by the peer: ", "")),
            },
            Err(CallError::Decode(_)) => Err("this version cannot read its reports".into()),
            // The question stays open, which shows as silence.
            Err(_) => Ok(()),
        }
    }

    /// Looks whether a node that gives no reports is alive: every version answers an exchange of catalogs.
    async fn ping(&self, peer: PeerId) {
        if self.network.discovery().sync_with(peer).await.is_err() {
            return;
        }
        let link = self.lock().own.links.iter().find(|link| link.peer == peer).copied();
        self.answered(&peer, |node| {
            node.clock_ms = link.and_then(|link| link.clock_ms);
            if !node.gives_reports() {
                node.close(None);
            }
        });
        // An exchange lists all nodes, so it is made less often where there are many.
        let pauses = self.lock().nodes.len() / (2 * FOLLOWED);
        self.network.local().sleep(PAUSE * 4 * pauses as u32).await;
    }

    fn answered(&self, peer: &PeerId, change: impl FnOnce(&mut Sighting)) {
        let (now, rtt) = (self.now(), self.network.discovery().catalog().rtt(peer));
        self.with(peer, |node| {
            node.answered(now, rtt);
            change(node);
        });
    }

    /// Reads or changes what is known of a node, unless it is gone.
    fn with<T>(&self, peer: &PeerId, act: impl FnOnce(&mut Sighting) -> T) -> Option<T> {
        self.lock().nodes.get_mut(peer).filter(|node| node.gone.is_none()).map(act)
    }

    fn now(&self) -> Instant {
        (self.clock)().mono
    }

    fn lock(&self) -> MutexGuard<'_, Survey> {
        self.survey.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Schedule {
    /// The nodes to begin with now, each with whether it is to be followed.
    fn next(&mut self, survey: &Survey, now: Instant) -> Vec<(PeerId, bool)> {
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
        ranked.sort_unstable();
        let (mut next, mut revisits) = (Vec::new(), 0);
        for (private, visited, _, peer) in ranked {
            let stay = self.followed.len() < FOLLOWED;
            if stay {
                self.followed.insert(peer);
            } else if !private && self.visiting.len() < VISITS && revisits < REVISITS {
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
