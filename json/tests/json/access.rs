//! Audiences, listings, and the life of an `Api`.

use futures::StreamExt;
use mosaik::{
    collections::{Counter, Map, Store},
    json::{Administration, AdministrationError, Api, Audience, ErrorKind, Kind, ServeError},
    tickets::{Hs256, Jwt, JwtTicketBuilder, Revocation, Revocations, Zone},
};
use mosaik_operator::internal::remote;

use crate::{
    administration::{self, Terminal},
    support::{Node, SECOND, run, script, simulate},
};

fn key() -> Hs256 {
    Hs256::secret("a key that only this test uses: 4711").unwrap()
}

fn give_ticket(node: &Node, seconds: u32) {
    let issuer = JwtTicketBuilder::new(key()).expires_in(seconds * SECOND);
    let ticket = issuer.build_at(&node.host.peer_id(), node.host.now().wall);
    node.network.discovery().add_ticket(ticket).unwrap();
}

async fn listing(node: &Node) -> Vec<String> {
    let names = node.client().list().await.unwrap().into_iter();
    names.map(|it| format!("{} {} {}", it.name, it.rust_type, it.operations.join(","))).collect()
}

#[test]
fn json_01_readers_and_writers_are_separate_and_default_to_nobody() {
    simulate(|[service, reader, writer]| async move {
        let network = &service.network;
        let counter = Counter::new(network, "counter");
        service.serve(Api::new(network).with("closed", counter.clone()));
        let api = Api::new(network)
            .readers(Audience::only(reader.host.peer_id()))
            .writers(Audience::only(writer.host.peer_id()))
            .with("counter", counter.clone())
            .with("view", Map::<String, Vec<(u8, String)>>::reader(network, "view"));
        service.serve(api);
        let steps = r#"
            closed get => NotPermitted
            closed add => NotPermitted
            counter add => NotPermitted
            counter get => {"value":0}
            other get => UnknownName"#;
        script(&reader.client(), steps).await;
        let steps = r#"
            counter get => NotPermitted
            counter watch => NotPermitted
            counter add => {"version":_,"value":1}
            view del {"key":"a"} => NotPermitted"#;
        script(&writer.client(), steps).await;
        let view = "view Map<String, Vec<(u8, String)>> get,list,watch,ttl";
        assert_eq!(listing(&reader).await, ["counter Counter get,watch", view]);
        assert_eq!(listing(&writer).await, ["counter Counter add,txn"]);
        assert_eq!(listing(&service).await, [""; 0]);
        for node in [&reader, &writer] {
            assert_eq!(node.client().kind("counter").await.unwrap(), Kind::Counter);
            assert_eq!(
                node.client().kind("closed").await.unwrap_err().kind(),
                ErrorKind::NotPermitted
            );
        }
    });
}

/// Requests, each with the only audience that may send it.
const MATRIX: [(&str, &str); 14] = [
    ("readers", r#"map list {"prefix":"a"}"#),
    ("readers", r#"map watch {"prefix":"a"}"#),
    ("readers", r#"map watch {"key":"a"}"#),
    ("readers", r#"map ttl {"key":"a"}"#),
    ("readers", "lock get {}"),
    ("writers", r#"map touch {"key":"a","if":1}"#),
    ("writers", r#"map del_prefix {"prefix":"a"}"#),
    ("writers", "map clear {}"),
    ("writers", r#"map txn {"then":[{"op":"del","key":"a"}]}"#),
    ("writers", "lock lock {}"),
    ("writers", r#"lock lock {"wait_ms":1}"#),
    ("writers", r#"lock renew {"token":1}"#),
    ("writers", r#"lock unlock {"token":1}"#),
    ("writers", r#"lock txn {"if":[{"token":1}],"then":[]}"#),
];

#[test]
fn json_01_prefixes_ttls_locks_and_transactions_need_their_audience() {
    simulate(|[service, reader, writer, stranger]| async move {
        let store = <Store>::new(&service.network, "shop");
        let api = Api::new(&service.network)
            .readers(Audience::only(reader.host.peer_id()))
            .writers(Audience::only(writer.host.peer_id()))
            .with("map", store.map::<String, u8>("map"))
            .with("lock", store.lock("lock"));
        service.serve(api);
        for (audience, node) in [("readers", reader), ("writers", writer), ("nobody", stranger)] {
            let client = node.client();
            for (needed, request) in MATRIX {
                let words = Vec::from_iter(request.splitn(3, ' '));
                let error = client.request(words[0], words[1], words[2]).await.err();
                let is_refused = error.is_some_and(|error| error.kind() == ErrorKind::NotPermitted);
                assert_eq!(is_refused, audience != needed, "{audience}: {request}");
            }
        }
    });
}

#[test]
fn json_24_a_transaction_reaches_no_name_that_its_caller_cannot_write() {
    simulate(|[service, writer]| async move {
        let network = &service.network;
        let store = <Store>::new(network, "shop");
        let guarded = store.map::<u8, u8>("guarded");
        service.serve(Api::new(network).with("guarded", guarded.clone()));
        let api = service.api().with("open", store.counter("open"));
        let api = api.with("view", <Store>::reader(network, "shop").map::<u8, u8>("guarded"));
        service.serve(api.with("seen", <Store>::reader(network, "shop").lock("lock")));
        let _unexposed = store.map::<u8, u8>("unexposed");
        for name in ["guarded", "view", "unexposed"] {
            let steps = format!(
                r#"open txn {{"then":[{{"name":"{name}","op":"put","key":1,"value":1}}]}} => Invalid then[0].name
                open txn {{"if":[{{"name":"{name}","key":1,"exists":true}}],"then":[]}} => Invalid if[0].name"#
            );
            script(&writer.client(), &steps).await;
        }
        script(&writer.client(), "seen lock => NotPermitted").await;
        assert!(guarded.is_empty());
    });
}

#[test]
fn json_01_a_watch_ends_within_two_seconds_of_its_ticket() {
    simulate(|[service, revoked, expiring, stranger]| async move {
        let revocations = Revocations::new();
        let readers = Audience::with_ticket(Jwt::with_key(key()).revocations(&revocations));
        let counter = Counter::new(&service.network, "counter");
        service.serve(Api::new(&service.network).readers(readers).with("counter", counter));
        give_ticket(&revoked, 3_600);
        give_ticket(&expiring, 60);
        script(&stranger.client(), "counter get => NotPermitted").await;
        let mut first = revoked.client().request("counter", "watch", "").await.unwrap();
        let mut second = expiring.client().request("counter", "watch", "").await.unwrap();

        revocations.revoke(Revocation::peer(&revoked.host.peer_id())).unwrap();
        let start = service.now();
        assert_eq!(first.next().await.unwrap().unwrap_err().kind(), ErrorKind::NotPermitted);
        assert!(service.now() - start <= 2 * SECOND, "{:?}", service.now() - start);
        assert!(first.next().await.is_none());
        assert_eq!(second.next().await.unwrap().unwrap_err().kind(), ErrorKind::NotPermitted);
        assert!((59..=63).contains(&service.now().as_secs()), "{:?}", service.now());
    });
}

/// Returns the outcome of `groups`, `members`, `backup` and `remove-member`. Each ends within 3 s.
async fn administer(client: &Node, server: &Node) -> [&'static str; 4] {
    let terminal = Terminal::on(client);
    let mut remote = terminal.remote(server);
    let mut bytes = Vec::new();
    let mut outcomes = [""; 4];
    for (command, outcome) in outcomes.iter_mut().enumerate() {
        let begun = client.now();
        let result = match command {
            0 => remote.groups(None).await.map(drop),
            1 => remote.members().await.map(drop),
            2 => remote.backup_to_pipe(&mut bytes, false).await.map(drop),
            _ => remote.remove_member("none").await,
        };
        assert!(client.now() - begun < 3 * SECOND, "{result:?}");
        *outcome = match result {
            Ok(()) => "runs",
            Err(remote::Error::Failed(why)) if why.to_string().contains("no voter") => "runs",
            Err(remote::Error::Refused(why)) if why.contains("--key") => "refused",
            Err(remote::Error::Unavailable(why)) if why.contains("not enabled") => "off",
            Err(error) => panic!("{error}"),
        };
    }
    assert_eq!(bytes.is_empty(), outcomes[2] != "runs");
    outcomes
}

#[test]
fn adm_01_administrators_are_an_audience_of_their_own() {
    let (mut cluster, [service, by_key, by_ticket, writer]) = administration::start(1);
    run(&mut cluster, async {
        let network = &service.network;
        let counter = Counter::new(network, "counter");
        service.serve(service.api().with("counter", counter.clone()));
        counter.when().online().await;
        script(&writer.client(), r#"counter add => {"version":_,"value":1}"#).await;
        give_ticket(&writer, 3_600);
        let issuer = JwtTicketBuilder::new(key()).claim("role", "admin").expires_in(3_600 * SECOND);
        let ticket = issuer.build_at(&by_ticket.host.peer_id(), by_ticket.host.now().wall);
        by_ticket.network.discovery().add_ticket(ticket).unwrap();

        let tickets = Audience::with_ticket(Jwt::with_key(key()).require_claim("role", "admin"));
        for (administrators, expected) in [
            (Audience::nobody(), ["off", "off", "off"]),
            (Audience::only(by_key.host.peer_id()), ["runs", "refused", "refused"]),
            (tickets, ["refused", "runs", "refused"]),
        ] {
            let _served = Administration::serve(network, administrators).unwrap();
            service.host.sleep(SECOND).await;
            for (client, expected) in [&by_key, &by_ticket, &writer].into_iter().zip(expected) {
                assert_eq!(administer(client, &service).await, [expected; 4]);
            }
        }

        let serve = |audience| Administration::serve(network, audience);
        assert_eq!(serve(Audience::anybody()).unwrap_err(), AdministrationError::OpenToAnybody);
        let only = Audience::only(by_key.host.peer_id());
        let _served = serve(only.clone()).unwrap();
        assert_eq!(serve(only).unwrap_err(), AdministrationError::AlreadyServed);
        // An administrator is not a writer either.
        service.serve(Api::new(network).with("closed", counter));
        script(&by_key.client(), "closed add => NotPermitted").await;
    });
}

#[test]
fn a_zone_hides_an_api_from_other_peers() {
    simulate(|[service, member, stranger]| async move {
        let zone = Zone::new("ops", Jwt::with_key(key()));
        give_ticket(&service, 3_600);
        give_ticket(&member, 3_600);
        service.serve(
            service.api().in_zone(&zone).with("counter", Counter::new(&service.network, "c")),
        );
        let client = member.client().in_zone(&zone);
        let steps = r#"
            counter add => {"version":_,"value":1}
            counter call {"once":"k"} => Invalid
            other get => UnknownName"#;
        script(&client, steps).await;
        assert_eq!(client.list().await.unwrap()[0].nodes, [service.host.peer_id()]);
        let outside = stranger.client().with_timeout(3 * SECOND);
        script(&outside, "counter get => Unavailable").await;
        assert!(outside.list().await.is_err());
        assert!(outside.in_zone(&zone).request_one("counter", "get", "").await.is_err());
    });
}

#[test]
fn json_03_a_bad_or_repeated_name_serves_nothing() {
    simulate(|[service]| async move {
        let counter = Counter::new(&service.network, "counter");
        let serve = |names: &[&str]| {
            names.iter().fold(service.api(), |api, name| api.with(*name, counter.clone())).serve()
        };
        for name in ["", "a b", "a/b", "-a", "..", "é", &"a".repeat(129)] {
            assert!(matches!(serve(&["a", name]), Err(ServeError::InvalidName(_))), "{name}");
        }
        assert!(matches!(serve(&["a", "b", "a"]), Err(ServeError::DuplicateName(_))));
        let names: Vec<_> = (0..257).map(|number| number.to_string()).collect();
        let names: Vec<_> = names.iter().map(String::as_str).collect();
        assert!(matches!(serve(&names), Err(ServeError::TooMany(_))));
        assert!(service.network.discovery().me().functions().is_empty());
        let _serving = serve(&names[1..]).unwrap();
        assert!(matches!(serve(&["a", "256"]), Err(ServeError::DuplicateName(_))));
        assert_eq!(service.client().list().await.unwrap().len(), 256);
    });
}

#[test]
fn json_03_open_streams_have_a_limit_that_other_requests_do_not_share() {
    simulate(|[service, tool]| async move {
        service.serve(service.api().with("counter", Counter::new(&service.network, "counter")));
        let client = tool.client().with_timeout(2 * SECOND);
        tool.client().request_one("counter", "get", "").await.unwrap();
        let watches = (0..4_096).map(|_| client.request("counter", "watch", ""));
        let mut watches = futures::future::try_join_all(watches).await.unwrap();
        script(&client, "counter watch => Unavailable\ncounter get => {\"value\":0}").await;
        watches.pop();
        assert!(client.request("counter", "watch", "").await.is_ok());
    });
}

#[test]
fn dropping_the_future_withdraws_every_name_and_ends_its_watches() {
    simulate(|[service, tool]| async move {
        let counter = Counter::new(&service.network, "counter");
        let serving = service.api().with("counter", counter).serve().unwrap();
        let client = tool.client().with_timeout(3 * SECOND);
        let mut watch = tool.client().request("counter", "watch", "").await.unwrap();
        drop(serving);
        assert_eq!(watch.next().await.unwrap().unwrap_err().kind(), ErrorKind::Unavailable);
        script(&client, "counter add => Unavailable").await;
        let entry = service.network.discovery().me();
        assert!(entry.functions().is_empty() && entry.groups().is_empty(), "{entry:?}");
    });
}

#[test]
fn open_requests_do_not_delay_a_shutdown() {
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "shop");
        store.when().online().await;
        let jobs = store.queue::<u8>("jobs").await.unwrap();
        service.serve(service.api().with("map", store.map::<u8, u8>("map")).with("jobs", jobs));
        let client = tool.client();
        let _watch = client.request("map", "watch", r#"{"stale":true}"#).await.unwrap();
        let take = script(&client, r#"jobs take {"wait_ms":60000} => Unavailable"#);
        let shutdown = async {
            service.host.sleep(SECOND).await;
            let start = service.now();
            service.network.shutdown().await;
            assert!(service.now() - start < 2 * SECOND, "{:?}", service.now() - start);
        };
        futures::join!(take, shutdown);
    });
}
