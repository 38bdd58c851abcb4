//! The nodes, credentials and data of the access table, and the programs that send its requests.

use std::{fmt::Write as _, process::Command, thread};

use mosaik::{
    Network, SecretKey,
    collections::Store,
    json::{
        Api, Audience,
        internal::{Class, Verb},
    },
    tickets::{Jwt, KeySet},
};
use mosaik_testkit::{CommandOutput, Process, blocking::eventually};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::{Answer, Caller, IDENTITIES, Route, Row};
use crate::{
    data::http::{
        certificates::TLS,
        client::{Connection, Server},
    },
    host::Host,
};

const MEMBERS: &str = "--members claim:role=member --require-ticket issuer.key";
/// How many commands a caller runs at a time.
const COMMANDS: usize = 2;
const CREATED: [(&str, &str); 9] = [
    ("app.map", "map"),
    ("app.spare", "map"),
    ("other", "map"),
    ("app.queue", "queue"),
    ("app.paused", "queue"),
    ("app.log", "log"),
    ("app.free", "lock"),
    ("app.held", "lock"),
    ("app.topic", "topic"),
];
/// The reads that show the effect of a write.
const STATE: [&str; 11] = [
    "app.map/list",
    "app.spare/list",
    "other/list",
    "app.queue/jobs",
    "app.queue/stats",
    "app.paused/stats",
    "app.log/read",
    "app.free/get",
    "app.held/get",
    "app.vec/list",
    "app.counter/get",
];

/// A member, a gateway, and a service with the kinds that a member cannot create.
pub(super) struct Cluster {
    member: Server,
    gateway: Server,
    _service: Runtime,
    /// What the words in capitals stand for.
    placeholders: Vec<(&'static str, String)>,
    host: Host,
}

impl Cluster {
    pub(super) fn start() -> Self {
        let host = Host::with_certificate();
        write_credentials(&host);
        let rights = format!("--rights {MEMBERS} {}", identity("member"));
        let member =
            host.spawn(&format!("serve data {rights} --http 0 --token-file http.token {TLS}"));
        let member = Server::of(&host, member);
        let service = Runtime::new().expect("a runtime");
        service.block_on(serve(&host, member.running.wait_for_line("@127.0.0.1").trim()));
        let gateway =
            format!("http -l 0 --token-file word {TLS} {MEMBERS} {}", identity("gateway"));
        let gateway = Server::of(&host, host.spawn(&gateway));
        let mut cluster =
            Self { member, gateway, _service: service, placeholders: Vec::new(), host };
        cluster.placeholders = cluster.fill();
        cluster
    }

    pub(super) fn admin(&self) -> Connection {
        self.member.connect_as(&token("unnamed"))
    }

    /// Returns the names and all data, without times.
    pub(super) fn state(&self) -> Vec<Value> {
        let admin = Caller { route: Route::Member, credential: "unnamed", identity: None };
        let mut curl = self.curl(admin);
        curl.args(["--fail", "--fail-early", "-d", "{}"]);
        curl.args(STATE.map(|path| self.url(admin, &format!("v1/{path}"))));
        let mut lines = json_lines(&CommandOutput::of(&mut curl).success());
        for fields in lines.iter_mut().filter_map(Value::as_object_mut) {
            fields.retain(|name, _| !name.ends_with("_ms"));
        }
        lines.extend(self.names(admin));
        lines
    }

    pub(super) fn names(&self, caller: Caller) -> Vec<Value> {
        match caller.route {
            Route::Cli => {
                // A listing waits for a node that admits it, until its timeout.
                let words = if caller.identity.is_some() { "ls" } else { "ls --timeout 4s" };
                let ran = CommandOutput::of(&mut self.cli(caller, words));
                assert_eq!(ran.code == 0, caller.identity.is_some(), "{ran:?}");
                json_lines(&ran.out)
            }
            _ => self.get(caller, "v1")["names"].as_array().cloned().unwrap_or_default(),
        }
    }

    pub(super) fn get(&self, caller: Caller, path: &str) -> Value {
        CommandOutput::of(self.curl(caller).arg(self.url(caller, path))).json()
    }

    pub(super) fn ask(&self, caller: Caller, rows: &[&Row]) -> Vec<Answer> {
        if caller.route != Route::Cli {
            return self.ask_curl(caller, rows);
        }
        let ask_all = |rows: &[&Row]| {
            thread::scope(|scope| {
                let start = |row| scope.spawn(move || self.ask_cli(caller, row));
                let running = Vec::from_iter(rows.iter().copied().map(start));
                Vec::from_iter(running.into_iter().map(|it| it.join().expect("no panic")))
            })
        };
        rows.chunks(COMMANDS).flat_map(ask_all).collect()
    }

    /// Creates the names and their data, and returns the placeholders.
    fn fill(&self) -> Vec<(&'static str, String)> {
        let post = |path: &str, body: Value| self.admin().post(path, body.to_string());
        let ok = |path: &str, body: Value| post(path, body).ok();
        for (name, kind) in CREATED {
            eventually(|| {
                post("_names/create", json!({ "name": name, "kind": kind })).status == 200
            });
        }
        let through_gateway = || self.gateway.connect_as(&token("unnamed"));
        eventually(|| post("app.vec/get", json!({ "key": 0 })).status == 200);
        eventually(|| through_gateway().post("app.vec/get", r#"{"key":0}"#).status == 200);
        ok("app.map/put", json!({ "key": "k", "value": 1 }));
        ok("app.log/append", json!({ "value": 0 }));
        ok("app.queue/push", json!({ "values": [1, 2, 3] }));
        eventually(|| post("app.paused/pause", json!({})).status == 200);
        let take = json!({ "timeout_ms": 3_600_000, "wait_ms": 300_000 });
        let [dead, running] = [(); 2].map(|()| ok("app.queue/take", take.clone())["job"].take());
        ok("app.queue/reject", json!({ "receipt": dead["receipt"] }));
        let fence = ok("app.held/lock", json!({ "ttl_ms": 3_600_000 }))["token"].take();
        let values = [("RECEIPT", &running["receipt"]), ("DEAD", &dead["id"]), ("FENCE", &fence)];
        values.map(|(word, value)| (word, value.to_string())).into()
    }

    fn arguments(&self, (_, _, arguments, _): &Row) -> String {
        let replace = |text: String, (word, value): &(&str, String)| text.replace(word, value);
        self.placeholders.iter().fold((*arguments).into(), replace)
    }

    fn cli(&self, caller: Caller, words: &str) -> Command {
        let identity = Some(caller.credential).filter(|name| *name != "none").map(identity);
        let identity = identity.unwrap_or_default();
        self.host.cli(&format!("{words} {MEMBERS} {identity}"))
    }

    fn ask_cli(&self, caller: Caller, row: &Row) -> Answer {
        let words = format!("request {} {} '{}'", row.0, row.1, self.arguments(row));
        let process = Process::start(&words, &mut self.cli(caller, &words));
        if is_endless(row) && process.next_err_line().starts_with("Following") {
            return Answer::Permitted;
        }
        let ran = process.finish();
        let is_stranger = caller.identity.is_none();
        match ran.code {
            0 | 1 => Answer::Permitted,
            2 if ran.out.is_empty() && is_stranger && ran.err.contains("ticket") => {
                Answer::Unauthenticated
            }
            2 if ran.out.is_empty() && ran.err.contains("not permitted") => Answer::Forbidden,
            _ => Answer::Unexpected(format!("{ran:?}")),
        }
    }

    fn curl(&self, caller: Caller) -> Command {
        let mut curl = self.host.curl();
        if caller.credential != "none" {
            curl.args(["-H", &format!("Authorization: Bearer {}", token(caller.credential))]);
        }
        curl
    }

    fn url(&self, caller: Caller, path: &str) -> String {
        let server = if caller.route == Route::Gateway { &self.gateway } else { &self.member };
        format!("https://{}/{path}", server.addr)
    }

    /// Sends all requests with one process, except those that may not end.
    fn ask_curl(&self, caller: Caller, rows: &[&Row]) -> Vec<Answer> {
        let file = |index: usize| format!("body-{:?}-{}-{index}", caller.route, caller.credential);
        let request = |index: usize, row: &Row| {
            let mut curl = self.curl(caller);
            curl.args(["-d", &self.arguments(row), "-o", &file(index)]);
            curl.arg(self.url(caller, &format!("v1/{}/{}", row.0, row.1)));
            curl
        };
        let mut all = self.host.curl();
        all.args(["--parallel", "--parallel-immediate", "--no-progress-meter"]);
        all.args(["-o", "/dev/null", &self.url(caller, "health")]);
        let mut statuses = String::new();
        for (index, row) in rows.iter().enumerate() {
            let mut curl = request(index, row);
            if is_endless(row) {
                let head = Process::start("curl", curl.args(["-D", "-"])).next_line();
                _ = writeln!(statuses, "{index} {}", &head[9..12]);
            } else {
                all.arg("--next").args(curl.get_args());
                all.args(["-w", &format!("{index} %{{http_code}}\n")]);
            }
        }
        statuses += &CommandOutput::of(&mut all).success();
        let answer = |index: usize| {
            let status = statuses.lines().find_map(|it| it.strip_prefix(&format!("{index} ")));
            let body = || self.host.text(&file(index));
            match status.expect("a status") {
                "200" | "409" => Answer::Permitted,
                "404" if body().contains("not_found") => Answer::Permitted,
                "401" => Answer::Unauthenticated,
                "403" => Answer::Forbidden,
                status => Answer::Unexpected(format!("{status} {}", body())),
            }
        };
        (0..rows.len()).map(answer).collect()
    }
}

/// Writes a key and a ticket for each identity and node, and the token files.
fn write_credentials(host: &Host) {
    host.ok("ticket keygen issuer.key");
    host.ok("ticket keygen stranger.key");
    let issue = |name: &str, issuer: &str, claims: &str| {
        let id = host.ok(&format!("key generate {name}.key"));
        let ticket = host.ok(&format!("ticket issue --key {issuer}.key --peer {id} {claims}"));
        host.0.write(&format!("{name}.jwt"), ticket);
    };
    let mut tokens = token("unnamed");
    for (name, read, write) in IDENTITIES {
        let grants = [("read", read), ("write", write)].into_iter().filter(|it| !it.1.is_empty());
        let grants = Vec::from_iter(grants.map(|(right, names)| format!("{right}={names}")));
        issue(name, "issuer", &String::from_iter(grants.iter().map(|it| format!(" --{it}"))));
        _ = write!(tokens, "\nname={name} token={} {}", token(name), grants.join(" "));
    }
    issue("member", "issuer", "--claim role=member --read * --write *");
    issue("service", "issuer", "--claim role=member");
    issue("gateway", "issuer", "--read app.* --write app.*");
    issue("wrong", "stranger", "--read * --write *");
    host.0.write("http.token", tokens);
    host.0.write("word", token("unnamed"));
}

/// Serves a vector, a counter, and a function that counts its calls in that.
async fn serve(host: &Host, seed: &str) {
    let keys = KeySet::new("issuer");
    keys.load(host.text("issuer.key").as_bytes(), None).expect("a key");
    let key: SecretKey = host.text("service.key").trim().parse().expect("a key");
    let builder = host.builder("service").with_network_id("mosaik").with_secret_key(key);
    let builder = builder.with_bootstrap(seed).with_ticket(Jwt::ticket(&host.text("service.jwt")));
    let network: Network =
        builder.require_ticket(Jwt::with_keys(&keys)).build().await.expect("a node");
    let store = <Store>::new(&network, "service");
    let vec = store.vec::<u8>("vec");
    mosaik_testkit::eventually_async(async || vec.push_back(1).await).await;

    let counter = store.counter("counter");
    let handler = network.functions().handler::<(), (), ()>().with_function_id("count");
    let handler = handler.serve(move |(), _| {
        let counter = counter.clone();
        async move { counter.add(1).await.map(drop).map_err(drop) }
    });
    let caller = network.functions().caller::<(), (), ()>().with_function_id("count");
    let api = Api::new(&network).readers(Audience::anybody()).writers(Audience::anybody());
    let api = api.rights(Jwt::with_keys(&keys)).with("app.vec", vec);
    let api = api.with("app.counter", store.counter("counter"));
    let serving = api.with("app.function", caller.with_own(true).build()).serve();
    let serving = serving.expect("distinct names");
    tokio::spawn(async move {
        let _kept = (network, store, handler.expect("a new function"));
        serving.await;
    });
}

fn identity(name: &str) -> String {
    format!("--key {name}.key --ticket {name}.jwt")
}

fn token(name: &str) -> String {
    format!("{name}-0123456789abcdef")
}

fn is_endless((_, op, ..): &Row) -> bool {
    op.parse::<Verb>().expect("an operation").class() == Class::Follow
}

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}
