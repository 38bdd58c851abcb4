//! Every identity against every operation, over the CLI and over HTTPS (JSON-51, JSON-62).

mod cluster;

use std::thread;

use mosaik::json::internal::Verb;
use mosaik_testkit::blocking::eventually;
use serde_json::{Value, json};

use self::cluster::Cluster;
use crate::host::has_programs;

/// Each identity has a ticket and a named token with these rights to read and to write.
const IDENTITIES: [(&str, &str, &str); 6] = [
    ("all", "*", "*"),
    ("reader", "*", ""),
    ("writer", "", "*"),
    ("prefix", "app.*", "app.*"),
    ("other", "other", "other"),
    ("no-grants", "", ""),
];
const READ: &[&str] = &["all", "reader", "prefix"];
const WRITE: &[&str] = &["all", "writer", "prefix"];
const BOTH: &[&str] = &["all", "prefix"];

/// Each request, and who may make it. A word in capitals stands for something that exists, so that a
/// write would have an effect.
#[rustfmt::skip]
const ROWS: &[Row] = &[
    ("app.map", "get", r#"{"key":"k"}"#, READ),
    ("app.map", "list", "{}", READ),
    ("app.map", "watch", "{}", READ),
    ("app.map", "ttl", r#"{"key":"k"}"#, READ),
    ("app.map", "put", r#"{"key":"k","value":2}"#, WRITE),
    ("app.map", "put", r#"{"key":"k","value":2,"if":1}"#, BOTH),
    ("app.map", "touch", r#"{"key":"k"}"#, WRITE),
    ("app.map", "del", r#"{"key":"k"}"#, WRITE),
    ("app.map", "del_prefix", r#"{"prefix":"k"}"#, WRITE),
    ("app.map", "clear", "{}", WRITE),
    ("app.map", "txn", r#"{"then":[{"op":"del","key":"k"}]}"#, WRITE),
    ("app.map", "txn", r#"{"then":[{"name":"other","op":"put","key":"k","value":2}]}"#, &["all", "writer"]),
    ("app.map", "txn", r#"{"if":[{"name":"other","key":"x","exists":false}],"then":[{"op":"del","key":"k"}]}"#, &["all"]),
    ("other", "put", r#"{"key":"k","value":2}"#, &["all", "writer", "other"]),
    ("app.queue", "stats", "{}", READ),
    ("app.queue", "jobs", "{}", READ),
    ("app.queue", "dead_letters", "{}", READ),
    ("app.queue", "watch", "{}", READ),
    ("app.queue", "push", r#"{"value":1}"#, WRITE),
    ("app.queue", "take", "{}", BOTH),
    ("app.queue", "extend", r#"{"receipt":RECEIPT,"timeout_ms":1}"#, WRITE),
    ("app.queue", "confirm", r#"{"receipt":RECEIPT}"#, WRITE),
    ("app.queue", "release", r#"{"receipt":RECEIPT}"#, WRITE),
    ("app.queue", "reject", r#"{"receipt":RECEIPT}"#, WRITE),
    ("app.queue", "postpone", r#"{"receipt":RECEIPT,"delay_ms":1}"#, WRITE),
    ("app.queue", "revive", r#"{"id":DEAD}"#, WRITE),
    ("app.queue", "remove", r#"{"id":DEAD}"#, WRITE),
    ("app.queue", "replace", r#"{"value":1,"once":"a"}"#, WRITE),
    ("app.queue", "pause", "{}", WRITE),
    ("app.paused", "resume", "{}", WRITE),
    ("app.queue", "purge", r#"{"state":"all"}"#, WRITE),
    ("app.log", "read", "{}", READ),
    ("app.log", "lag", "{}", READ),
    ("app.log", "append", r#"{"value":1}"#, WRITE),
    ("app.free", "lock", r#"{"ttl_ms":3600000}"#, WRITE),
    ("app.held", "renew", r#"{"token":FENCE}"#, WRITE),
    ("app.held", "unlock", r#"{"token":FENCE}"#, WRITE),
    ("app.topic", "tail", "{}", READ),
    ("app.topic", "pub", r#"{"value":1}"#, WRITE),
    ("app.vec", "pop", "{}", BOTH),
    ("app.counter", "add", "{}", BOTH),
    ("app.function", "call", "{}", WRITE),
    ("_names", "create", r#"{"name":"app.new","kind":"map"}"#, WRITE),
    ("_names", "drop", r#"{"name":"app.spare"}"#, WRITE),
];

/// The name, the operation, its arguments, and the identities that may make the request.
type Row = (&'static str, &'static str, &'static str, &'static [&'static str]);

/// Someone who sends requests.
#[derive(Clone, Copy, Debug)]
struct Caller {
    route: Route,
    /// The name of the ticket or token.
    credential: &'static str,
    /// The identity whose rights that has, or `None` if it is not valid.
    identity: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Route {
    Cli,
    /// `mosaik serve --http`.
    Member,
    /// `mosaik http` with the ticket of `prefix`, and a token file of one word.
    Gateway,
}

#[derive(Debug, PartialEq)]
enum Answer {
    /// Also if the key or job is gone, which only a permitted request can learn.
    Permitted,
    Forbidden,
    Unauthenticated,
    Unexpected(String),
}

impl Caller {
    fn all() -> Vec<Self> {
        let mut callers = vec![
            Self { route: Route::Member, credential: "unnamed", identity: Some("all") },
            Self { route: Route::Gateway, credential: "unnamed", identity: Some("prefix") },
        ];
        for route in [Route::Cli, Route::Member] {
            let valid = IDENTITIES.map(|(name, ..)| (name, Some(name)));
            let all = valid.into_iter().chain([("none", None), ("wrong", None)]);
            callers.extend(all.map(|(credential, identity)| Self { route, credential, identity }));
        }
        callers
    }

    fn expected(self, (.., permitted): &Row) -> Answer {
        match self.identity {
            Some(identity) if permitted.contains(&identity) => Answer::Permitted,
            Some(_) => Answer::Forbidden,
            None => Answer::Unauthenticated,
        }
    }
}

#[test]
fn every_operation_has_a_row() {
    for name in Verb::ALL.iter().map(|verb| verb.name()) {
        assert!(ROWS.iter().any(|(_, op, ..)| *op == name), "decide who may use `{name}`");
    }
}

#[test]
fn every_identity_may_do_exactly_what_its_rights_say() {
    if !has_programs(&["curl", "openssl"]) {
        return;
    }
    let cluster = Cluster::start();
    for_each_caller(|caller| check_listing(&cluster, caller));
    let mut topic = cluster.admin();
    assert_eq!(topic.post("app.topic/tail", "").status, 200);
    let before = cluster.state();
    for_each_caller(|caller| check_requests(&cluster, caller, false));
    assert_eq!(cluster.state(), before);
    // A busy member can be silent for so long that the tail is resumed, with a gap.
    let first = eventually(|| {
        cluster.admin().post("app.topic/pub", r#"{"value":"first"}"#).ok();
        Some(topic.value()).filter(|line| *line != json!({ "missed": null }))
    });
    assert_eq!(first, json!({ "value": "first" }));
    for_each_caller(|caller| check_requests(&cluster, caller, true));
}

/// Runs the checks side by side, because a refused command mostly waits.
fn for_each_caller(check: impl Fn(Caller) + Sync) {
    thread::scope(|scope| {
        for caller in Caller::all() {
            let check = &check;
            scope.spawn(move || check(caller));
        }
    });
}

/// Sends the requests that the caller may make, or all others.
fn check_requests(cluster: &Cluster, caller: Caller, are_permitted: bool) {
    let is_due = |row: &&Row| (caller.expected(row) == Answer::Permitted) == are_permitted;
    let rows = Vec::from_iter(ROWS.iter().filter(is_due));
    let answers = cluster.ask(caller, &rows);
    assert_eq!(answers.len(), rows.len());
    let answered = rows.into_iter().zip(answers);
    let wrong = Vec::from_iter(answered.filter(|(row, answer)| *answer != caller.expected(row)));
    assert!(wrong.is_empty(), "{caller:?}: {wrong:?}");
}

/// A listing has an operation if its plainest request is permitted.
fn check_listing(cluster: &Cluster, caller: Caller) {
    let Some(identity) = caller.identity else { return assert!(cluster.names(caller).is_empty()) };
    let has_rights = identity != "no-grants";
    let names = eventually(|| Some(cluster.names(caller)).filter(|it| it.is_empty() != has_rights));
    let description = (caller.route != Route::Cli).then(|| cluster.get(caller, "openapi.json"));
    for (name, op, ..) in ROWS.iter().filter(|(name, ..)| *name != "_names") {
        let rows = ROWS.iter().filter(|row| (row.0, row.1) == (*name, *op));
        let is_permitted = rows.flat_map(|row| row.3).any(|it| *it == identity);
        let operations = names.iter().find(|it| it["name"] == *name).map(|it| &it["operations"]);
        let is_listed =
            operations.and_then(Value::as_array).is_some_and(|it| it.contains(&(*op).into()));
        // A command lists the names of the nodes that it has found so far.
        let is_unseen = caller.route == Route::Cli && operations.is_none();
        assert_eq!(is_listed, is_permitted && !is_unseen, "{caller:?} {name} {op}");
        if let Some(description) = &description {
            assert_eq!(description["paths"][format!("/v1/{name}/{op}")].is_object(), is_permitted);
        }
    }
    let has_any = |it: &Value| it["operations"].as_array().is_some_and(|it| !it.is_empty());
    assert!(names.iter().all(has_any), "{caller:?} {names:?}");
}
