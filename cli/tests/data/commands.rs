//! Single requests: their output, their exit codes and their messages.

use mosaik::{
    SecretKey,
    tickets::{Hs256, JwtTicketBuilder},
};
use mosaik_testkit::blocking::eventually;
use serde_json::{Value, json};

use crate::{
    data::service::{OPERATORS, Service},
    host::Host,
};

const PEARS: &str = r#"{"cents":90,"count":5}"#;

fn parse(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON")
}

#[test]
fn a_map_is_read_and_written_with_conditions() {
    let host = Host::new();
    let service = Service::start(&host, "a");
    let listed = host.ok("ls");
    let stock = listed.lines().map(parse).find(|it| it["name"] == "stock").unwrap();
    assert_eq!([&stock["kind"], &stock["nodes"]], [&json!("map"), &json!([service.id])]);

    host.mosaik("get stock pears").fails(1, &[]);
    let put = format!("put stock pears '{PEARS}'");
    assert!(parse(&host.ok(&format!("{put} --if-absent --ttl 1h")))["version"].is_u64());
    assert_eq!(host.ok(&format!("get stock pears -n shop -b {}", service.seed)), PEARS);
    assert!(parse(&host.ok("get stock -n shop"))["ttl_ms"].is_u64());
    host.mosaik(&format!("{put} --if-absent")).fails(1, &[]);
    host.mosaik(r#"del stock pears --if '{"cents":1,"count":1}'"#).fails(1, &[]);
    host.ok(&format!("del stock pears --if '{PEARS}'"));
    assert_eq!(host.ok("get stock"), "");

    host.piped("put stock pears", "{\r\n  \"cents\": 90,\r\n  \"count\": 5\r\n}").success();
    host.ok(&format!("put stock apples '{PEARS}'"));
    assert_eq!(parse(&host.ok("get stock --limit 1"))["key"], "apples");
    assert_eq!(parse(&host.ok("get stock --from b"))["key"], "pears");
}

/// JSON-04
#[test]
fn keys_are_text_or_json_and_numbers_are_exact() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let value = format!("[{},0.30000000000000004]", u128::MAX);
    host.ok(&format!("put numbers -5 {value}"));
    assert_eq!(host.ok("get numbers -5"), value);
    host.ok(r#"put pairs ["a",1] -1.5e-7"#);
    assert_eq!(host.ok("get pairs"), r#"{"key":["a",1],"value":-1.5e-7}"#);
    host.ok(r#"put notes 42 """#);
    host.ok(r#"put notes '' "empty""#);
    host.ok(r#"put notes -- -x/ "dash""#);
    let keys: Vec<_> = host.ok("get notes").lines().map(|it| parse(it)["key"].take()).collect();
    assert_eq!(keys, ["", "-x/", "42"]);
    assert_eq!(host.ok("get notes 42"), r#""""#);
}

#[test]
fn queues_functions_and_other_operations_are_reachable() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    for _ in 0..2 {
        host.ok(r#"push mails {"to":"ann"} --once welcome"#);
    }
    assert_eq!(host.piped("push mails", r#"{"to":"bob"}"#).success(), r#"{"count":1}"#);
    assert_eq!(parse(&host.ok("get mails"))["ready"], 2);
    assert_eq!(parse(&host.ok("request mails take"))["job"]["value"]["to"], "ann");
    assert_eq!(parse(&host.ok(r#"request visits add {"value":-2}"#))["value"], -2);
    assert_eq!(host.ok("call price [3,4]"), "7");
    assert_eq!(host.piped("call price -", "[1]").success(), "1");
    host.mosaik("call price []").fails(1, &["the basket is empty"]);
    host.assert_times_out("call stuck", 4, &[]);
}

#[test]
fn jobs_are_listed_in_pages_paused_replaced_and_purged() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    host.ok("pause mails");
    host.ok(r#"push mails {"to":"ann"} --once remind --delay 1h"#);
    host.ok(r#"push mails {"to":"bob"}"#);
    host.ok(r#"push mails {"to":"eve"} --once remind --delay 2h --replace"#);
    assert_eq!(parse(&host.ok("get mails"))["paused"], true);
    let first = parse(&host.ok("jobs mails --limit 1"));
    assert_eq!((&first["state"], &first["value"]["to"]), (&json!("ready"), &json!("bob")));
    let second = host.ok(&format!("jobs mails --after {}", first["id"]));
    assert_eq!(parse(&second)["value"]["to"], "eve");
    assert_eq!(host.ok("jobs mails --state delayed"), second);
    host.mosaik("purge mails").fails(2, &["--state"]);
    assert_eq!(host.ok("purge mails --state delayed"), r#"{"count":1}"#);
    host.ok("resume mails");
    assert_eq!(parse(&host.ok("request mails take"))["job"]["value"]["to"], "bob");

    let offset = parse(&host.ok(r#"push events "opened""#))["offset"].clone();
    host.ok(r#"push events "closed""#);
    assert_eq!(host.ok(&format!(r#"request events lag {{"after":{offset}}}"#)), r#"{"entries":1}"#);
}

#[test]
fn mistakes_change_nothing_and_are_explained() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    for (line, code, text) in [
        (r#"put stock pears {"cents":-1,"count":5}"#, 2, "cents"),
        (r#"put stock pears {"cents":1,"count":5,"colour":1}"#, 2, "colour"),
        (r#"put notes a "b","if_absent":true"#, 2, "JSON"),
        ("put notes a blue", 2, "double quotes"),
        ("put notes a ''", 2, "double quotes"),
        ("put notes a", 2, "the input is empty"),
        ("put notes --if-absnt a", 2, "--if-absent"),
        (r#"put motto a "b""#, 2, "no key"),
        ("del notes", 2, "key"),
        ("get numbers five", 2, "key"),
        ("push stock 1", 2, "no `push`"),
        ("get price", 2, "call"),
        (r#"put frozen a "b""#, 2, "`mosaik ls`"),
    ] {
        println!("{line}");
        host.mosaik(line).fails(code, &[text]);
    }
    // The suggestions are left out if the service takes over a second to list its names.
    eventually(|| {
        let ran = host.mosaik("get stok");
        ran.fails(3, &["stok"]);
        ran.err.contains("stock")
    });
    host.piped("put notes a", "\"b\"\n\"c\"").fails(2, &["line 2", "only one"]);
    assert_eq!([host.ok("get stock"), host.ok("get notes")], ["", ""]);
}

/// JSON-01
#[test]
fn a_ticket_permits_a_write() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    host.mosaik("put guarded 1").fails(2, &["--ticket"]);
    let key = SecretKey::load_or_create(host.0.join("operator.key")).unwrap();
    let issuer =
        JwtTicketBuilder::new(Hs256::new(OPERATORS)).expires_in(mosaik_testkit::long_timeout());
    host.0.write("operator.jwt", issuer.build(&key.public()).data());
    host.ok("put guarded 2 --key operator.key --ticket operator.jwt");
    assert_eq!(host.ok("get guarded"), "2");
}

/// JSON-13
#[test]
fn stored_text_cannot_control_a_terminal() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let text = "é\u{1b}]0;x\u{7}\r\u{7f}\u{9b}2J\u{202e}\u{2066}\u{200f}🍐";
    let is_safe = |output: &str| {
        output.chars().all(|c| matches!(c, ' '..='~' | '\n' | 'é' | '🍐' | '\u{fffd}'))
    };
    let entry = json!({ "key": text, "value": text });
    let watch = host.follow("watch notes");
    host.piped("put notes", entry.to_string()).success();
    let exported = host.ok("get notes");
    assert_eq!(parse(&exported), entry);
    let failed = host.piped("call fail -", json!(text).to_string());
    let unknown_field = host.piped("push mails", json!({ "to": "", text: 1 }).to_string());
    assert_eq!([failed.code, unknown_field.code], [1, 2]);
    for output in [exported, watch.next_line(), failed.err, unknown_field.err] {
        assert!(is_safe(&output) && output.contains('🍐'), "{output:?}");
    }
}
