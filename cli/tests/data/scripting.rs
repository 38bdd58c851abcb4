//! Prefixes, TTLs, `clear` and transactions.

use std::{env, path::Path, process::Command};

use mosaik_testkit::CommandOutput;
use serde_json::Value;

use crate::{
    data::service::Service,
    host::{Host, has_programs},
};

fn parse(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON")
}

#[test]
fn keys_are_read_watched_and_removed_by_prefix() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let prefix = host.follow("watch notes app/ --prefix");
    let key = host.follow("watch notes app/b");
    for key in ["other", "app/a", "app/b"] {
        host.ok(&format!(r#"put notes {key} "x" --ttl 1h"#));
    }
    assert_eq!(parse(&prefix.next_line())["changes"][0]["key"], "app/a");
    assert_eq!(parse(&key.next_line())["changes"][0]["key"], "app/b");
    assert_eq!(parse(&host.ok("get notes --prefix app/ --from app/b"))["key"], "app/b");
    let ttl = parse(&host.ok("ttl notes other"));
    assert!(ttl["remaining_ms"].as_u64().is_some_and(|ms| (1..3_600_000).contains(&ms)), "{ttl}");
    host.mosaik(r#"touch notes other --if "y""#).fails(1, &["condition"]);
    let version = parse(&host.ok("get notes other --with-version"))["version"].take();
    host.ok(&format!("touch notes other --if-version {version}"));

    host.mosaik("del notes '' --prefix").fails(2, &["clear"]);
    host.mosaik("del numbers 1 --prefix").fails(2, &["string"]);
    assert_eq!(parse(&host.ok("del notes app/ --prefix"))["count"], 2);
    assert_eq!(parse(&host.ok("get notes"))["key"], "other");
    host.ok("clear notes");
    assert_eq!(host.ok("get notes"), "");
}

#[test]
fn a_transaction_confirms_a_job_with_its_effects() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    host.ok(r#"push mails {"to":"ada"}"#);
    let receipt = parse(&host.ok("request mails take"))["job"]["receipt"].take();
    let transaction = format!(
        r#"{{"if": [{{"name":"notes", "key":"ada", "exists":false}}],
        "then": [{{"name":"visits", "op":"add"}}, {{"name":"mails", "op":"confirm", "receipt":{receipt}}}]}}"#
    );
    host.piped("txn", transaction.replace("add", "sub")).fails(2, &["then[0].op"]);
    host.mosaik(r#"txn {"then":[{"op":"add"}]}"#).fails(2, &["name"]);
    host.piped("txn", transaction.clone()).success();
    host.piped("txn", transaction).fails(1, &[]);
    assert_eq!(host.ok("get visits"), "1");
}

#[test]
fn the_commands_of_the_manual_succeed() {
    if !has_programs(&["bash", "jq"]) {
        return;
    }
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let guide = include_str!("../../../docs/guides/scripts.md");
    let blocks = guide.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let script = String::from_iter(blocks).replace("config", "notes").replace("sent", "events");
    let script = script.replace("orders", "pairs").replace("lock deploy", "lock till");
    let script = script + "mosaik get notes last-mail";
    let mosaik = host.cli("");
    let directory = Path::new(mosaik.get_program()).parent().expect("a directory");
    let mut bash = Command::new("bash");
    bash.args(["-e", "-o", "pipefail", "-c", &script]).current_dir(host.0.path());
    bash.envs(mosaik.get_envs().filter_map(|(name, value)| Some((name, value?))));
    bash.env("PATH", format!("{}:{}", directory.display(), env::var("PATH").unwrap()));
    let printed = CommandOutput::of(&mut bash).success();
    assert!(printed.contains("deploying with token") && printed.ends_with(r#""ada""#), "{printed}");
}

#[test]
fn tuple_keys_are_read_and_watched_by_their_first_elements() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let watch = host.follow(r#"watch pairs ["a"] --prefix"#);
    for key in [r#"["ab",1]"#, r#"["a",1]"#, r#"["a",2]"#, r#"["a",3]"#] {
        host.ok(&format!("put pairs {key} 0.5"));
    }
    assert!(watch.next_line().contains(r#""key":["a",1]"#));
    let latest = host.ok(r#"get pairs ["a"] --prefix --to ["a",3] --reverse --limit 1"#);
    assert_eq!(latest, r#"{"key":["a",2],"value":0.5}"#);
    assert_eq!(host.ok(r#"get pairs --from ["ab"]"#), r#"{"key":["ab",1],"value":0.5}"#);
    host.mosaik("get pairs a --prefix").fails(2, &["tuples", r#"["a"]"#]);
    host.mosaik(r#"get pairs ["a",1] --reverse"#).fails(2, &["--prefix"]);
    host.ok(r#"put notes ["a"]x "text""#);
    assert_eq!(parse(&host.ok(r#"get notes ["a"] --prefix"#))["value"], "text");
}
