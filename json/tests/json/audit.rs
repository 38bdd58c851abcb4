//! The audit log.

use std::{cell::RefCell, fmt, net::SocketAddr, sync::Once};

use futures::FutureExt;
use mosaik::{
    collections::{Counter, Map, Store},
    json::{
        Administration, Audience, Error, ErrorKind,
        internal::{AUDIT_TARGET, Audit, Caller, Verb},
    },
    tickets::{Hs256, Jwt, JwtTicketBuilder, Zone},
};
use serde_json::json;
use tracing::{
    Event, Level, Metadata, Subscriber,
    field::Field,
    span::{Attributes, Id, Record},
};

use crate::{
    administration::{self, Terminal},
    rights::{grant, key, serve},
    support::{Node, SECOND, run, script, simulate},
};

thread_local! {
    /// The lines of the simulation on this thread.
    static LINES: RefCell<Vec<(Level, String)>> = const { RefCell::new(Vec::new()) };
}

struct Recorder;

impl Subscriber for Recorder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == AUDIT_TARGET
    }

    fn event(&self, event: &Event<'_>) {
        let mut fields = Vec::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            fields.push(format!("{field}={value:?}"));
        });
        LINES.with_borrow_mut(|lines| lines.push((*event.metadata().level(), fields.join(" "))));
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

/// Returns the lines of at least this level since the last call, and begins recording.
pub(crate) fn take(least: Level) -> Vec<String> {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| tracing::subscriber::set_global_default(Recorder).unwrap());
    LINES.take().into_iter().filter(|(level, _)| *level <= least).map(|(_, line)| line).collect()
}

/// Like [`take`], once no line is pending. All must be of this caller, which is left out.
pub(crate) async fn lines_of(caller: &Node, least: Level) -> Vec<String> {
    caller.host.sleep(5 * SECOND).await;
    let start = format!("caller={} ", caller.host.peer_id());
    take(least).iter().map(|line| line.strip_prefix(&start).expect(line).to_owned()).collect()
}

fn audit(node: &Node) -> Audit {
    take(Level::INFO);
    let host = node.host.clone();
    Audit::new(&node.network, move |task| host.spawn(task))
}

fn token(name: &str) -> Caller {
    Caller::Token { name: Some(name.into()), address: SocketAddr::from(([127, 0, 0, 1], 9)) }
}

#[test]
fn json_56_destructive_operations_are_logged_by_default_without_data() {
    simulate(|[service, app]| async move {
        serve(&service).await;
        grant(&app, json!({ "read": "*", "write": "*" })).await;
        take(Level::DEBUG);
        let steps = r#"
            stock put {"key":"secret","value":"secret"} => {"version":_}
            stock del_prefix {"prefix":"secret"} => {"version":_,"count":1}
            stock del_prefix {"prefix":""} => Invalid prefix
            stock clear => {"version":_}
            mails purge {"state":"all"} => {"count":0}
            _names create {"name":"other","kind":"map"} => {"created":true}
            _names create {"name":"events","kind":"log","max_bytes":9} => {"created":false}
            _names drop {"name":"other"} => {}
            _names drop {"name":"a secret"} => Invalid name"#;
        script(&app.client().with_random_ids(), steps).await;
        let expected = [
            r#"operation=del_prefix name="stock" outcome=ok"#,
            r#"operation=del_prefix name="stock" outcome=failed error=Invalid"#,
            r#"operation=clear name="stock" outcome=ok"#,
            r#"operation=purge name="mails" outcome=ok"#,
            r#"operation=create name="events" outcome=ok"#,
            r#"operation=drop name="other" outcome=ok"#,
            r#"operation=drop name="_names" outcome=failed error=Invalid"#,
        ];
        assert_eq!(lines_of(&app, Level::INFO).await, expected);

        let steps = r#"
            stock get {"key":"secret"} => NotFound
            stock txn {"then":[{"name":"mails","op":"push","value":"secret"}]} => {"version":_}"#;
        script(&app.client(), steps).await;
        let expected = [
            r#"operation=get name="stock" outcome=failed error=NotFound"#,
            r#"operation=txn name="stock,mails" outcome=ok"#,
        ];
        assert_eq!(lines_of(&app, Level::DEBUG).await, expected);
    });
}

#[test]
fn json_56_a_caller_has_the_subject_of_its_verified_ticket_as_text() {
    simulate(|[service, app]| async move {
        let validator = Jwt::with_key(Hs256::new([1; 32])).peer_claim("node");
        let api = service.api().writers(Audience::with_ticket(validator));
        service.serve(api.with("map", Map::<u8, u8>::new(&service.network, "map")));
        for (key, subject) in [(2, "forged"), (1, "ada\nlovelace")] {
            let issuer = JwtTicketBuilder::new(Hs256::new([key; 32])).expires_in(3_600 * SECOND);
            let issuer = issuer.subject(subject).claim("node", app.host.peer_id().to_string());
            let ticket = issuer.build_at(&app.host.peer_id(), app.host.now().wall);
            app.network.discovery().add_ticket(ticket).unwrap();
        }
        script(&app.client(), "map list =>").await;
        take(Level::INFO);
        script(&app.client(), r#"map clear => {"version":_}"#).await;
        let expected = r#"subject="ada\nlovelace" operation=clear name="map" outcome=ok"#;
        assert_eq!(lines_of(&app, Level::INFO).await, [expected]);
    });
}

#[test]
fn json_56_only_the_release_of_anothers_lock_is_destructive() {
    simulate(|[service, holder, other]| async move {
        service.serve(service.api().with("lock", <Store>::new(&service.network, "s").lock("lock")));
        take(Level::INFO);
        for releaser in [&holder, &other] {
            let lease = holder.client().request_one("lock", "lock", "").await.unwrap();
            let token = json!({ "token": crate::support::parse(&lease)["token"] });
            releaser.client().request_one("lock", "unlock", &token.to_string()).await.unwrap();
        }
        assert_eq!(
            lines_of(&other, Level::INFO).await,
            [r#"operation=unlock name="lock" outcome=ok"#]
        );
    });
}

#[test]
fn json_56_the_outcome_claims_no_more_than_is_known() {
    simulate(|[node]| async move {
        let audit = audit(&node);
        let begin = || audit.begin(token("ci"), "a\nb", Verb::Clear, "");
        for kind in [ErrorKind::UnknownOutcome, ErrorKind::Unconvertible, ErrorKind::Unavailable] {
            begin().finish(&Err::<(), _>(Error::new(kind, "secret")));
        }
        drop(begin());
        let start = r#"caller=token:ci address=127.0.0.1:9 operation=clear name="a\nb" outcome="#;
        let outcomes = ["unknown", "unknown", "failed error=Unavailable", "unknown"];
        assert_eq!(take(Level::INFO), outcomes.map(|outcome| format!("{start}{outcome}")));
    });
}

#[test]
fn adm_17_backups_and_refused_administrators_are_logged() {
    let (mut cluster, [server, admin, stranger]) = administration::start(1);
    run(&mut cluster, async {
        let counter = Counter::new(&server.network, "visits");
        counter.when().online().await;
        counter.add(1).await.unwrap();
        let audience = Audience::only(admin.host.peer_id());
        let _served = Administration::serve(&server.network, audience).unwrap();
        take(Level::INFO);
        let terminal = Terminal::on(&admin);
        terminal.remote(&server).members().await.unwrap();
        terminal.remote(&server).backup_to_pipe(&mut Vec::new(), false).await.unwrap();
        assert_eq!(lines_of(&admin, Level::INFO).await, [r#"operation=backup name="" outcome=ok"#]);
        Terminal::on(&stranger).remote(&server).members().await.unwrap_err();
        let lines = lines_of(&stranger, Level::INFO).await;
        assert!(
            lines[0].starts_with(r#"operation=administer name="" outcome=refused"#),
            "{lines:?}"
        );
    });
}

#[test]
fn json_57_a_flood_hides_neither_other_callers_nor_destructive_operations() {
    simulate(|[node]| async move {
        let audit = audit(&node);
        let refuse =
            |caller: &str, name: &str| audit.begin(token(caller), name, Verb::Put, "").refuse("no");
        let clear = |name: &str| audit.begin(token("0"), name, Verb::Clear, "").finish(&Ok(()));
        for number in 0..10_000 {
            refuse(&(number / 1_000).to_string(), &number.to_string());
            clear("scratch");
        }
        let flood = take(Level::INFO).len();
        assert_eq!(flood, 1_006 + 20);
        refuse("late", "stock");
        clear("stock");
        assert_eq!(take(Level::INFO).len(), 2);
        for number in 0..10_000 {
            refuse(&format!("new {number}"), "stock");
        }
        let strangers = take(Level::INFO).len();
        assert!(strangers < 500, "{strangers}");

        node.host.sleep(11 * SECOND).await;
        let count =
            |line: &String| line.rsplit_once("suppressed=").unwrap().1.parse::<usize>().unwrap();
        let suppressed: usize = take(Level::INFO).iter().map(count).sum();
        assert_eq!(flood + strangers + suppressed, 30_000);
        clear("scratch");
        assert_eq!(take(Level::INFO).len(), 1);
    });
}

#[test]
fn json_58_a_member_of_a_zone_learns_that_it_lacks_a_right() {
    simulate(|[service, app]| async move {
        let jwt = || Jwt::with_key(key());
        let zone = Zone::new("ops", jwt());
        grant(&service, json!({})).await;
        grant(&app, json!({ "read": "red" })).await;
        let counter = |name| Counter::new(&service.network, name);
        let api = service.api().in_zone(&zone).rights(jwt());
        service.serve(api.with("red", counter("red")).with("blue", counter("blue")));
        take(Level::INFO);
        let client = app.client().in_zone(&zone);
        client.request_one("red", "get", "").await.unwrap();
        script(&client, "blue get => NotPermitted").await;
        let lines = lines_of(&app, Level::INFO).await;
        assert!(matches!(&lines[..], [only] if only.contains("outcome=refused")), "{lines:?}");
    });
}

#[test]
fn json_58_a_refusal_is_one_line_with_its_operation() {
    simulate(|[service, app]| async move {
        serve(&service).await;
        grant(&app, json!({ "read": "stock", "write": "mails" })).await;
        take(Level::INFO);
        let client = app.client().with_random_ids();
        let steps = r#"
            stock clear => NotPermitted
            events read => NotPermitted
            mails take => NotPermitted
            _names drop {"name":"stock"} => NotPermitted"#;
        script(&client, steps).await;
        client.kind_for("events", Verb::Clear).await.unwrap_err();
        // These ask a function that refuses too, and are no refusals.
        for name in ["stock", "mails"] {
            client.kind(name).await.unwrap();
        }
        let expected = [
            ("clear", "stock", "write"),
            ("read", "events", "read"),
            ("take", "mails", "read"),
            ("drop", "stock", "write"),
            ("clear", "events", "write"),
        ];
        let expected = expected.map(|(verb, name, right)| {
            let reason = format!("not permitted: `{verb}` needs the right to {right} `{name}`");
            format!("operation={verb} name={name:?} outcome=refused reason={reason:?}")
        });
        assert_eq!(lines_of(&app, Level::INFO).await, expected);
    });
}

#[test]
fn json_58_the_refusals_of_an_audience_are_logged_also_without_a_report() {
    simulate(|[service, reader, stranger]| async move {
        let api = service.api().readers(Audience::only(reader.host.peer_id()));
        let api = api.writers(Audience::nobody());
        service.serve(api.with("visits", Counter::new(&service.network, "visits")));
        script(&reader.client(), r#"visits get => {"value":0}"#).await;
        take(Level::INFO);
        let line = |operation| {
            let reason = "the caller is not among the writers";
            [format!(r#"operation={operation} name="visits" outcome=refused reason="{reason}""#)]
        };
        for node in [&reader, &stranger] {
            script(&node.client(), "visits add => NotPermitted").await;
            assert_eq!(lines_of(node, Level::INFO).await, line("add"));

            // A client that leaves before the refusal is final reports nothing.
            let client = node.client();
            futures::select! {
                result = client.request_one("visits", "add", "").fuse() => panic!("{result:?}"),
                () = node.host.sleep(SECOND * 9 / 10).fuse() => {}
            }
            assert_eq!(lines_of(node, Level::INFO).await, line("write"));
        }
    });
}
