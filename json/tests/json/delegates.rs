//! Guests that call on behalf of another key.

use futures::future::{Either, select};
use mosaik::{
    NetworkId, SecretKey,
    collections::{Counter, Lock},
    inspect::GUEST,
    json::{Audience, ErrorKind, internal::is_delegate_accepted},
    proto::{
        discovery::LocalEntry,
        internal::{
            delegation::{authorized_id, delegate},
            discovery::UnverifiedEntry,
        },
        time::UnixMillis,
        wire,
    },
    tickets::{Hs256, Jwt, JwtTicketBuilder, Ticket},
};
use mosaik_sim::{Cluster, HostId, Role, level2::World};

use crate::support::{Node, SECOND, run, start};

fn principal() -> SecretKey {
    SecretKey::from_bytes(&[1; 32])
}

fn issuer() -> Hs256 {
    Hs256::new([2; 32])
}

/// A service that requires a ticket, and lets only the principal write.
struct Site {
    cluster: Cluster,
    service: Node,
}

impl Site {
    fn new() -> Self {
        let mut cluster = Cluster::with_world(World::new(1));
        let [service] = start(&mut cluster);
        let network = &service.network;
        network.admission().require_ticket(Jwt::with_key(issuer()));
        let api = service.api().writers(Audience::only(principal().public()));
        let api = api.with("lock", Lock::new(network, "lock"));
        service.serve(api.with("counter", Counter::new(network, "counter")));
        cluster.run_for(SECOND).unwrap();
        Self { cluster, service }
    }

    fn credentials(&self, principal: &SecretKey, slot: u8) -> (SecretKey, Ticket) {
        delegate(principal, self.service.network.network_id(), &[slot])
    }

    fn delegate(&mut self, slot: u8) -> Node {
        let (key, ticket) = self.credentials(&principal(), slot);
        self.guest(key, Some(ticket))
    }

    /// Starts a guest that presents the principal's JWT, which lasts a minute.
    fn guest(&mut self, key: SecretKey, delegation: Option<Ticket>) -> Node {
        let jwt = JwtTicketBuilder::new(issuer()).expires_in(60 * SECOND);
        let jwt = jwt.build_at(&principal().public(), self.service.host.now().wall);
        let seed = self.service.host.endpoint_of(HostId(0));
        let host = self.cluster.add_node(Role::Client, move |builder| {
            let builder = builder.with_bootstrap(seed.clone()).with_secret_key(key.clone());
            let tickets = delegation.iter().chain([&jwt]);
            tickets.fold(builder.with_tags(GUEST), |builder, it| builder.with_ticket(it.clone()))
        });
        Node { network: self.cluster.start(host), host: self.cluster.world().host(host) }
    }

    fn write(&mut self, node: &Node) -> Result<(), ErrorKind> {
        let result = run(&mut self.cluster, node.client().request_one("counter", "add", "{}"));
        result.map(drop).map_err(|error| error.kind())
    }
}

#[test]
fn link_45_a_delegate_keeps_its_lock_beside_its_principal_and_other_delegates() {
    let mut site = Site::new();
    let holder = site.delegate(0).client();
    let lease = run(&mut site.cluster, holder.lock("lock").with_ttl(SECOND).acquire()).unwrap();
    let copies = [site.delegate(1), site.guest(principal(), None)];
    let attempts = async {
        for copy in copies.iter().cycle().take(20) {
            assert!(copy.client().lock("lock").try_acquire().await.unwrap().is_none());
            copy.host.sleep(SECOND / 4).await;
        }
        holder.request_one("lock", "get", "{}").await.unwrap()
    };
    match run(&mut site.cluster, select(Box::pin(lease.keep()), Box::pin(attempts))) {
        Either::Left((error, _)) => panic!("{error}"),
        Either::Right((state, _)) => assert!(state.contains(&principal().public().to_string())),
    }
}

#[test]
fn link_45_a_delegation_is_valid_only_for_its_signer_delegate_and_network() {
    let mut site = Site::new();
    let stranger = SecretKey::from_bytes(&[3; 32]);
    let copied = (stranger.clone(), site.credentials(&principal(), 0).1);
    let foreign = delegate(&principal(), &NetworkId::from("another network"), &[1]);
    let mut renamed = site.credentials(&stranger, 2);
    renamed.1.data = [principal().public().as_bytes(), &renamed.1.data[32..]].concat().into();
    let mut short = site.credentials(&principal(), 3);
    short.1.data.truncate(40);
    for (key, ticket) in [copied, foreign, renamed, short, site.credentials(&stranger, 4)] {
        let guest = site.guest(key, Some(ticket));
        assert_eq!(site.write(&guest), Err(ErrorKind::NotPermitted));
    }
}

#[test]
fn link_45_a_delegate_loses_access_with_its_principal() {
    let withdrawals: [fn(&mut Site); 3] = [
        |site| site.service.network.admission().deny(principal().public()),
        |site| site.service.network.admission().require(|peer| peer.id() != principal().public()),
        |site| site.cluster.run_for(150 * SECOND).unwrap(),
    ];
    for withdraw in withdrawals {
        let mut site = Site::new();
        let guest = site.delegate(0);
        assert_eq!(site.write(&guest), Ok(()));
        withdraw(&mut site);
        site.cluster.run_for(2 * SECOND).unwrap();
        assert!(site.write(&guest).is_err());
    }
}

#[test]
fn link_45_a_client_learns_whether_its_delegate_is_accepted() {
    for is_admitted in [true, false] {
        let mut site = Site::new();
        let admission = site.service.network.admission();
        admission.require(move |peer| is_admitted || peer.id() != principal().public());
        let guest = site.delegate(0);
        let client = guest.client();
        let accepted = run(&mut site.cluster, is_delegate_accepted(&client, "lock"));
        assert_eq!(accepted.unwrap(), is_admitted);
    }
}

#[test]
fn link_46_a_delegate_only_calls() {
    for is_delegate in [false, true] {
        let mut site = Site::new();
        let guest = if is_delegate { site.delegate(0) } else { site.guest(principal(), None) };
        site.write(&guest).unwrap();
        let service = &site.service.network;
        let replica = Counter::new(&guest.network, "counter");
        let _producer = service.streams().producer::<u8>().build().unwrap();
        let consumer = guest.network.streams().consumer::<u8>().build();
        let handler = guest.network.functions().handler::<u8, u8, ()>().with_function_id("echo");
        let _handler = handler.serve(|number, _| async move { Ok(number) }).unwrap();
        let caller = service.functions().caller::<u8, u8, ()>().with_function_id("echo").build();
        let is_subscribed = site.cluster.within(5 * SECOND, consumer.when().subscribed()).is_some();
        site.cluster.run_for(5 * SECOND).unwrap();
        let roles = [is_subscribed, replica.try_get() == Ok(1), !caller.handlers().is_empty()];
        assert_eq!(roles, [!is_delegate; 3]);
    }
}

#[test]
fn link_46_the_delegates_of_one_key_get_a_quarter_of_the_connections() {
    let mut site = Site::new();
    let mut limits = site.service.network.admission().limits();
    limits.links = 8;
    site.service.network.admission().set_limits(limits).unwrap();
    let guests = [0, 1, 2].map(|slot| {
        let guest = site.delegate(slot);
        site.cluster.run_for(SECOND).unwrap();
        guest
    });
    assert_eq!(guests.each_ref().map(|guest| site.write(guest).is_ok()), [true, true, false]);
}

#[test]
fn link_45_only_the_verified_record_of_a_guest_has_a_principal() {
    let network = NetworkId::from("n");
    let (key, ticket) = delegate(&principal(), &network, &[]);
    let mut local = LocalEntry::new(network, key, UnixMillis(5));
    local.edit(UnixMillis(6), |draft| draft.add_ticket(ticket)).unwrap();
    assert_eq!(authorized_id(local.signed()), local.id());
    local.edit(UnixMillis(7), |draft| draft.tags().extend([GUEST])).unwrap();
    let received: UnverifiedEntry = wire::decode(&wire::encode(local.signed())).unwrap();
    assert_eq!(authorized_id(received.claimed()), local.id());
    assert_eq!(received.claimed(), local.signed().entry(), "DISC-05: no clash with itself");
    assert_eq!(authorized_id(&received.verify().unwrap()), principal().public());
}
