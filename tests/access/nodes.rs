//! Simulated nodes with credentials and requirements, and the ways to lose access.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use mosaik::{
    discovery::PeerEntry,
    tickets::{
        EdDsaSigningKey, Jwt, JwtTicketBuilder, KeySet, Revocation, Revocations, Ticket, Zone,
    },
    *,
};
use mosaik_sim::{
    Cluster, HostId, Role,
    level2::{self, Host},
};

pub(super) const OLD_SECRET: &str = "h4Kq0v9ZpX2mWc7tRb1LsE8d";
pub(super) const NEW_SECRET: &str = "Tz6yB3nJf8UaQ1xGk5Ve0MrC";
const TAG: &str = "staff";
/// Each node has an issuer of its own. Those of this many nodes are trusted.
const ISSUERS: u8 = 4;

/// A way to lose access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    Expiry,
    Revocation,
    RemovedKey,
    /// The peer's ticket for a zone is revoked.
    Zone,
    /// The peer drops a tag that a predicate requires.
    Tag,
    /// The state that a predicate reads changes. No record changes.
    AllowList,
    /// A ticket that the whole node requires expires.
    NodeExpiry,
    Denied,
    RemovedSecret,
}

/// A requirement, in the form that builders take.
#[derive(Clone)]
#[expect(clippy::large_enum_variant, reason = "a test has only a few")]
pub(super) enum Rule {
    None,
    Ticket(Jwt),
    Zone(Zone),
    Predicate(Arc<dyn Fn(&PeerEntry) -> bool + Send + Sync>),
}

/// What one node trusts. No other node sees changes to it, so none can help to enforce them.
#[derive(Clone)]
pub(super) struct Trust {
    keys: KeySet,
    revocations: Revocations,
    allows_all: Arc<AtomicBool>,
}

impl Trust {
    pub(super) fn new() -> Self {
        let keys = KeySet::new("issuers");
        for number in 0..ISSUERS {
            keys.add(issuer(number).verifying_key());
        }
        Self { keys, revocations: Revocations::new(), allows_all: Arc::new(AtomicBool::new(true)) }
    }

    pub(super) fn validator(&self) -> Jwt {
        Jwt::with_keys(&self.keys).revocations(&self.revocations)
    }

    /// Returns the requirement that `loss` makes the peer with the id `loser` fail.
    pub(super) fn rule(&self, loss: Loss, loser: PeerId) -> Rule {
        let allows_all = Arc::clone(&self.allows_all);
        match loss {
            Loss::Expiry | Loss::NodeExpiry | Loss::Revocation | Loss::RemovedKey => {
                Rule::Ticket(self.validator())
            }
            Loss::Zone => Rule::Zone(Zone::new("lab", self.validator())),
            Loss::Tag => Rule::Predicate(Arc::new(|peer| peer.tags().contains(&TAG.into()))),
            Loss::AllowList => Rule::Predicate(Arc::new(move |peer| {
                peer.id() != loser || allows_all.load(Relaxed)
            })),
            Loss::Denied | Loss::RemovedSecret => Rule::None,
        }
    }
}

fn issuer(number: u8) -> EdDsaSigningKey {
    EdDsaSigningKey::from_bytes([number + 1; 32])
}

/// Returns the key of the node with this number.
pub(super) fn key(number: u8) -> SecretKey {
    SecretKey::from([number + 101; 32])
}

/// A running node with a tag and a ticket.
pub(super) struct Node {
    pub(super) id: HostId,
    pub(super) host: Host,
    pub(super) network: driver::Network,
    pub(super) trust: Trust,
    number: u8,
    first_ticket: UniqueId,
}

impl Node {
    pub(super) fn start(
        cluster: &mut Cluster,
        number: u8,
        trust: Trust,
        configure: impl Fn(level2::NetworkBuilder) -> level2::NetworkBuilder + 'static,
    ) -> Self {
        let id = cluster.add_node(Role::Client, move |builder| {
            configure(builder.with_secret_key(key(number)).with_tags(TAG))
        });
        let network = cluster.start(id);
        let host = cluster.world().host(id);
        let ticket = ticket(&host, number, Duration::from_secs(3_600));
        let first_ticket = ticket.id();
        network.discovery().add_ticket(ticket).expect("room for a ticket");
        cluster.run_for(Duration::from_millis(10)).expect("no violation");
        Self { id, host, network, trust, number, first_ticket }
    }

    pub(super) fn peer(&self) -> PeerId {
        self.network.local().id()
    }

    /// Publishes a ticket that lasts `life`, or up to a second less, and withdraws the first one.
    /// Returns the time that is left.
    pub(super) fn renew(&self, life: Duration) -> Duration {
        let ticket = ticket(&self.host, self.number, life);
        let (_, claims) = Jwt::inspect(ticket.data()).expect("a token");
        self.network.discovery().replace_ticket(ticket).expect("room for a ticket");
        self.network.discovery().remove_ticket(self.first_ticket).expect("the node runs");
        let end = claims.expiration().unix_millis().expect("it expires");
        Duration::from_millis(end.0 - self.host.now().wall.0)
    }

    /// Takes access away from `loser`, unless that happens by itself.
    pub(super) fn take_access(&self, loss: Loss, loser: &Self) {
        let Trust { keys, revocations, allows_all } = &self.trust;
        match loss {
            Loss::Expiry | Loss::NodeExpiry => {}
            Loss::Revocation | Loss::Zone => {
                revocations.revoke(Revocation::peer(&loser.peer())).expect("room");
            }
            Loss::RemovedKey => assert!(keys.remove(issuer(loser.number).verifying_key())),
            Loss::Tag => loser.network.discovery().remove_tags(TAG).expect("the node runs"),
            Loss::AllowList => allows_all.store(false, Relaxed),
            Loss::Denied => self.network.admission().deny(loser.peer()),
            Loss::RemovedSecret => {
                for secrets in [&[OLD_SECRET, NEW_SECRET][..], &[NEW_SECRET]] {
                    self.network.admission().set_secrets(secrets).expect("a step of a rotation");
                }
            }
        }
    }

    /// Undoes [`Loss::AllowList`].
    pub(super) fn allow_all(&self) {
        self.trust.allows_all.store(true, Relaxed);
    }
}

fn ticket(host: &Host, number: u8, life: Duration) -> Ticket {
    let builder = JwtTicketBuilder::new(issuer(number)).expires_in(life);
    builder.build_at(&key(number).public(), host.now().wall)
}
