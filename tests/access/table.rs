//! TKT-20: every exchange ends in time for every way to lose access, whichever side enforces it.
//!
//! The side that loses access never cooperates: nothing changes in what it trusts, and its program
//! continues to use the exchange.

use std::time::Duration;

use mosaik::{network::RelayMode, proto::limits::SECRET_GRACE, *};
use mosaik_sim::{
    Cluster,
    level2::{Bottleneck, NetworkBuilder, Paths},
};
use mosaik_testkit::size;

use super::{
    exchanges::{CALL_TIMEOUT, Exchange, NAME, Part, Probe},
    nodes::{Loss, NEW_SECRET, Node, OLD_SECRET, Rule, Trust, key},
    topics,
};
use crate::common::simulated_nodes::modelled;

const SECOND: Duration = Duration::from_secs(1);
/// The time within which an exchange must end.
const BOUND: Duration = Duration::from_secs(2);
/// Short enough to see a refusal before a retry replaces it.
const POLL: Duration = Duration::from_millis(40);

const EXCHANGES: [Exchange; 18] = [
    Exchange::Stream,
    Exchange::JobQueue,
    Exchange::UnaryCall,
    Exchange::StreamingCall,
    Exchange::Upload,
    Exchange::QueuedCall,
    Exchange::KeyedCall,
    Exchange::CachedResponse,
    Exchange::Group,
    Exchange::RaftCollection,
    Exchange::EventualCollection,
    Exchange::SnapshotTransfer,
    Exchange::Inspection,
    Exchange::Relaying,
    Exchange::Administration,
    Exchange::Creation,
    Exchange::TopicConsumer,
    Exchange::TopicProducer,
];

/// Each way to lose access, and the words with which the other side is told.
const LOSSES: [(Loss, &str); 9] = [
    (Loss::Expiry, "the ticket has expired"),
    (Loss::Revocation, "the ticket was revoked"),
    (Loss::RemovedKey, "the ticket's signature"),
    (Loss::Zone, "the ticket was revoked"),
    (Loss::Tag, "predicate"),
    (Loss::AllowList, "predicate"),
    (Loss::NodeExpiry, "the ticket has expired"),
    (Loss::Denied, "deny list"),
    (Loss::RemovedSecret, "different network secrets"),
];

/// The side that has the requirement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Enforcer {
    Provider,
    User,
}

#[derive(Clone, Copy, Debug)]
struct Cell {
    exchange: Exchange,
    loss: Loss,
    enforcer: Enforcer,
    /// True if the side that loses access stops refreshing its record, until the other drops it.
    lapses: bool,
}

impl Cell {
    /// Returns why the exchange cannot have this requirement itself. The cell then runs with the
    /// requirement on the enforcer's whole node.
    const fn only_on_the_node(self) -> Option<&'static str> {
        use self::{Exchange as E, Loss as L};
        Some(match (self.exchange, self.loss, self.enforcer) {
            (_, L::NodeExpiry | L::Denied | L::RemovedSecret, _) => "it concerns connections",
            (E::Relaying, ..) => "a relay serves the peers that its node admits",
            (E::Administration, _, Enforcer::User) => "`Remote` takes no validator",
            (E::Administration, L::Zone | L::Tag | L::AllowList, _) => {
                "administrators are named by key or by ticket"
            }
            (E::Creation, L::Tag | L::AllowList, _) => "an `Audience` takes no predicate",
            (E::Inspection, L::Zone, _) => "inspection is in no zone",
            (E::Inspection, L::Tag | L::AllowList, Enforcer::Provider) => {
                "`Inspection` takes a fixed list of peers, and no predicate"
            }
            _ => return None,
        })
    }

    /// Returns why the side that loses access is not told the cause.
    const fn untold(self) -> Option<&'static str> {
        use self::Exchange as E;
        Some(match (self.exchange, self.loss, self.enforcer) {
            _ if self.only_on_the_node().is_some() => return None,
            (E::CachedResponse | E::Inspection | E::Creation, _, Enforcer::User) => {
                "the user stops calling, so the provider has no call to end"
            }
            (E::QueuedCall | E::Creation, Loss::Zone, Enforcer::Provider) => {
                "TKT-10: a call that has not started is told that the function does not exist"
            }
            _ => return None,
        })
    }

    /// Returns true if the side that loses access gets an error from a call. Others ask `why`.
    fn fails_a_call(self) -> bool {
        use self::Exchange as E;
        self.enforcer == Enforcer::Provider
            && (matches!(self.exchange, E::UnaryCall | E::StreamingCall | E::Upload)
                || matches!(self.exchange, E::QueuedCall | E::KeyedCall | E::CachedResponse)
                || matches!(self.exchange, E::Inspection | E::Administration | E::Creation))
    }

    /// Returns the requirements of the whole node and of the exchange, for one side.
    fn rules(self, side: Enforcer, trust: &Trust) -> (Rule, Rule) {
        use self::Exchange as E;
        let rule = trust.rule(self.loss, key(u8::from(side == Enforcer::Provider)).public());
        // Members have to agree on zones and validators, which are part of a group's id.
        let is_group = matches!(self.exchange, E::Group | E::SnapshotTransfer)
            || matches!(self.exchange, E::RaftCollection | E::EventualCollection);
        let shared = matches!(rule, Rule::Zone(_)) || is_group && matches!(rule, Rule::Ticket(_));
        match (self.only_on_the_node(), side == self.enforcer) {
            (Some(_), true) => (rule, Rule::None),
            (None, enforces) if enforces || shared => (Rule::None, rule),
            _ => (Rule::None, Rule::None),
        }
    }

    fn configure(self, mut builder: NetworkBuilder, side: Enforcer, rule: Rule) -> NetworkBuilder {
        if self.lapses && side == self.enforcer {
            builder =
                builder.with_discovery(discovery::Config::builder().with_purge_after(8 * SECOND));
        } else if self.lapses {
            let rarely = discovery::Config::builder().with_announce_interval(600 * SECOND);
            builder = builder.with_discovery(rarely.with_purge_after(6_000 * SECOND));
        }
        match rule {
            Rule::None if self.loss == Loss::RemovedSecret => builder.with_secret(OLD_SECRET),
            Rule::None => builder,
            Rule::Ticket(validator) => builder.require_ticket(validator),
            Rule::Zone(zone) => builder.in_zone(&zone),
            Rule::Predicate(test) => builder.with_admission(move |peer| test(peer)),
        }
    }
}

/// The nodes of one cell, with their exchange open.
struct Run {
    cell: Cell,
    cluster: Cluster,
    enforcer: Node,
    loser: Node,
    probe: Probe,
    /// The names under which `why` may know the exchange.
    names: Vec<String>,
}

impl Run {
    fn start(cell: Cell, seed: u64) -> Self {
        let (mut cluster, probe, exchange) = (modelled(seed), Probe::default(), cell.exchange);
        if matches!(exchange, Exchange::Relaying | Exchange::SnapshotTransfer) {
            cluster.world().speak_quic_on_ethernet(Paths::default());
        }
        let trust = Trust::new();
        let (node_rule, provider_rule) = cell.rules(Enforcer::Provider, &trust);
        let inspection = match (exchange, &provider_rule) {
            (Exchange::Inspection, Rule::Ticket(it)) => Inspection::with_ticket(it.clone()),
            _ => Inspection::anybody(),
        };
        let provider = Node::start(&mut cluster, 0, trust, move |builder| {
            cell.configure(builder, Enforcer::Provider, node_rule.clone())
                .with_inspection(inspection.clone())
        });
        let (trust, seed) = (Trust::new(), provider.network.local().addr());
        let (node_rule, user_rule) = cell.rules(Enforcer::User, &trust);
        let mode = if exchange == Exchange::Relaying { RelayMode::Only } else { RelayMode::Auto };
        let join = move |builder, rule| {
            cell.configure(builder, Enforcer::User, rule)
                .with_bootstrap(seed.clone())
                .with_relay_mode(mode)
        };
        let join_user = join.clone();
        let user = Node::start(&mut cluster, 1, trust, move |it| join_user(it, node_rule.clone()));
        let is_topic = matches!(exchange, Exchange::TopicConsumer | Exchange::TopicProducer);
        let name = if is_topic { topics::STREAM } else { NAME };
        let mut names = vec![name.to_owned()];
        if let Rule::Zone(zone) = &provider_rule {
            names.push(zone.id_of(&name.into()).to_string());
        }
        if exchange == Exchange::Relaying {
            let third = Node::start(&mut cluster, 2, Trust::new(), move |builder| {
                let builder = join(builder, Rule::None);
                if cell.loss == Loss::RemovedSecret {
                    builder.with_secret(NEW_SECRET)
                } else {
                    builder
                }
            });
            Part::new(&third, Rule::None, &probe).start_provider(exchange);
        } else {
            Part::new(&provider, provider_rule, &probe).start_provider(exchange);
        }
        if exchange == Exchange::SnapshotTransfer {
            let link = Bottleneck { bits_per_second: 400_000, queue: Duration::from_millis(100) };
            cluster.world().limit_link(provider.id, user.id, link);
            // The provider compacts its log before the user joins.
            cluster.run_for(5 * SECOND).expect("no violation");
        }
        Part::new(&user, user_rule, &probe).start_user(exchange);
        let (enforcer, loser) = match cell.enforcer {
            Enforcer::Provider => (provider, user),
            Enforcer::User => (user, provider),
        };
        Self { cell, cluster, enforcer, loser, probe, names }
    }

    /// Runs for a second, and returns whether the exchange was active.
    fn is_active(&mut self) -> bool {
        let (before, bytes) = (self.probe.activity(), self.wire_bytes());
        self.cluster.run_for(SECOND).expect("no violation");
        // The application does not see a snapshot arrive, but nothing else is this large.
        self.probe.activity() > before || self.wire_bytes() > bytes + 20_000
    }

    /// Returns the bytes that the provider of a snapshot has sent.
    fn wire_bytes(&mut self) -> u64 {
        let measured = self.cell.exchange == Exchange::SnapshotTransfer;
        let provider = self.cluster.world().hosts().next().filter(|_| measured);
        provider.map_or(0, |host| self.cluster.world().wire_bytes(host))
    }

    /// Returns what the side that loses access is being told.
    fn told(&mut self) -> String {
        if self.cell.fails_a_call() {
            return self.probe.error().unwrap_or_default();
        }
        let (network, names) = (self.loser.network.clone(), self.names.clone());
        let ask = async move {
            let answers = futures::future::join_all(names.iter().map(|name| network.why(name)));
            answers.await.iter().map(ToString::to_string).collect()
        };
        self.cluster.within(SECOND, ask).expect("an answer")
    }

    /// Runs for `time`, or until the side that loses access is told `words`.
    fn is_told_within(&mut self, time: Duration, words: &str) -> bool {
        let end = self.cluster.now() + time;
        while !self.told().contains(words) {
            if self.cluster.now() >= end {
                return false;
            }
            self.cluster.run_for(POLL.min(end.since(self.cluster.now()))).expect("no violation");
        }
        true
    }

    /// Renews a ticket that is about to expire, and runs until the new one expires.
    fn renew_once(&mut self) -> Result<(), String> {
        self.loser.renew(2 * SECOND);
        self.cluster.run_for(SECOND / 2).expect("no violation");
        let expiry = self.cluster.now() + self.loser.renew(4 * SECOND);
        if self.is_told_within(2 * SECOND, "expired") || !self.is_active() {
            return Err("a renewal interrupted the exchange".into());
        }
        self.cluster.world().run_until(expiry).map_err(|failure| failure.to_string())
    }

    fn open(&mut self) -> Result<(), String> {
        let started = (0..20).any(|_| self.is_active()) && self.is_active();
        match self.probe.error() {
            None if started => Ok(()),
            error => Err(format!("the exchange did not start: {error:?}")),
        }
    }

    fn check(&mut self, cause: &str) -> Result<(), String> {
        let Cell { exchange, loss, .. } = self.cell;
        self.open()?;
        if matches!(loss, Loss::Expiry | Loss::NodeExpiry) {
            self.renew_once()?;
        }
        self.enforcer.take_access(loss, &self.loser);
        let bound = if loss == Loss::RemovedSecret { SECRET_GRACE + BOUND } else { BOUND };
        let end = self.cluster.now() + bound;
        let told = self.cell.untold().is_some() || self.is_told_within(bound, cause);
        self.cluster.world().run_until(end).expect("no violation");
        if self.is_active() || self.is_active() {
            return Err(format!("the exchange is still active after {bound:?}"));
        }
        // These may be between two attempts, and then wait for a handler.
        let waits = matches!(exchange, Exchange::QueuedCall | Exchange::CachedResponse)
            || matches!(
                exchange,
                Exchange::Inspection | Exchange::Administration | Exchange::Creation
            );
        if told || waits && self.is_told_within(CALL_TIMEOUT, cause) {
            return Ok(());
        }
        Err(format!("the other side is not told {cause:?}, but {:?}", self.told()))
    }
}

#[test]
fn tkt_20_access_lasts_only_as_long_as_its_grounds() {
    let (mut failures, mut seeds) = (Vec::new(), 1..);
    for (row, exchange) in EXCHANGES.into_iter().enumerate() {
        for (column, (loss, cause)) in LOSSES.into_iter().enumerate() {
            let mut sides =
                Vec::from_iter([Enforcer::Provider, Enforcer::User].into_iter().zip(&mut seeds));
            // The small size has each exchange with each loss, and the sides alternate.
            sides.rotate_left((row + column) % 2);
            for (enforcer, seed) in sides.into_iter().take(size::pick(1, 2)) {
                let cell = Cell { exchange, loss, enforcer, lapses: false };
                if let Err(what) = Run::start(cell, seed).check(cause) {
                    failures.push(format!("{cell:?}, seed {seed}: {what}"));
                }
            }
        }
    }
    assert!(failures.is_empty(), "{} cells fail:\n{}", failures.len(), failures.join("\n"));
}

/// A predicate that holds again needs no new record to take effect.
#[test]
fn tkt_20_access_returns_with_its_grounds() {
    use self::Exchange as E;
    for exchange in [E::Stream, E::JobQueue, E::CachedResponse, E::Group, E::EventualCollection] {
        for enforcer in [Enforcer::Provider, Enforcer::User] {
            let cell = Cell { exchange, loss: Loss::AllowList, enforcer, lapses: false };
            let mut run = Run::start(cell, 1);
            run.check("predicate").expect("access is lost");
            run.enforcer.allow_all();
            assert!((0..12).any(|_| run.is_active()), "{cell:?}");
        }
    }
}

/// A peer cannot keep its access by letting its record lapse, so that nothing is left to check.
#[test]
fn tkt_22_a_peer_without_a_record_is_checked_against_its_last_one() {
    use self::Exchange as E;
    for (exchange, loss) in [
        (E::StreamingCall, Loss::Revocation),
        (E::UnaryCall, Loss::AllowList),
        (E::Group, Loss::Revocation),
    ] {
        for enforcer in [Enforcer::Provider, Enforcer::User] {
            let cell = Cell { exchange, loss, enforcer, lapses: true };
            let mut run = Run::start(cell, 1);
            run.open().expect("the exchange starts");
            let (network, loser) = (run.enforcer.network.clone(), run.loser.peer());
            let lapsed = |_| run.is_active() && network.discovery().catalog().get(&loser).is_none();
            assert!((0..20).any(lapsed), "{cell:?}: the exchange outlives the record");
            run.enforcer.take_access(loss, &run.loser);
            run.cluster.run_for(BOUND).expect("no violation");
            assert!(!run.is_active(), "{cell:?}");
        }
    }
}
