//! Runs the examples of `docs/guides/http.md`, and schemathesis.

use std::{path::Path, process::Command};

use mosaik_testkit::{CommandOutput, Process, blocking::eventually, reserved_addr, size};
use serde_json::Value;

use super::client::Server;
use crate::{
    data::service::Service,
    host::{Host, has_programs},
};

const GUIDE: &str = include_str!("../../../../docs/guides/http.md");

#[test]
fn the_curl_session_of_the_manual_prints_what_it_shows() {
    if !has_programs(&["bash", "curl", "jq"]) {
        return;
    }
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let server = Server::start(&host, "");
    let session = example("console", &server);
    let script = Vec::from_iter(session.lines().filter_map(|line| line.strip_prefix("$ ")));
    let mut bash = Command::new("bash");
    bash.args(["-e", "-o", "pipefail", "-c", &script.join("\n")]).current_dir(host.0.path());
    let printed = CommandOutput::of(bash.env("no_proxy", "*")).success();
    let shown = session.lines().filter(|line| !line.starts_with("$ "));
    assert_eq!(without_counters(printed.lines()), without_counters(shown));
}

#[test]
fn the_recipes_of_the_manual_add_and_rotate_a_token_and_serve_https() {
    if !has_programs(&["bash", "curl", "openssl"]) {
        return;
    }
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let server = Server::start(&host, "");
    let recipe = |start: &str| {
        let mut blocks = GUIDE.split("```sh\n").filter_map(|rest| rest.split("```").next());
        blocks.find(|block| block.starts_with(start)).expect(start)
    };
    let bash = |script: &str| {
        let mosaik = host.cli("");
        let directory = Path::new(mosaik.get_program()).parent().expect("a directory");
        let mut bash = Command::new("bash");
        bash.envs(mosaik.get_envs().filter_map(|(name, value)| Some((name, value?))));
        bash.args(["-ec", &format!("PATH=\"$0:$PATH\"\n{script}")]).arg(directory);
        CommandOutput::of(bash.env("no_proxy", "*").current_dir(host.0.path())).success()
    };
    let status = |token: &str, path| server.connect_as(token).post(path, "").status;

    let shop = bash(&format!("{}echo $SHOP", recipe("echo >>")));
    eventually(|| status(&shop, "stock/clear") == 403);
    let new = bash(&format!("SHOP={shop}\n{}echo $NEW", recipe("NEW=")));
    eventually(|| status(&shop, "stock/list") == 401);
    assert_eq!([&new, &server.token].map(|token| status(token, "stock/list")), [200, 200]);

    let port = reserved_addr().port().to_string();
    let https = recipe("openssl req").replace("4480", &port).replace("--retry 5", "--retry 9");
    let settings = format!("export MOSAIK_NETWORK=shop MOSAIK_HTTP_LISTEN={port}");
    assert!(
        bash(&format!("trap 'kill $!' EXIT\n{settings}\n{https}")).contains(r#""name":"stock""#)
    );
}

#[test]
fn the_python_worker_of_the_manual_confirms_each_job() {
    if !has_programs(&["python3"]) {
        return;
    }
    let host = Host::new();
    let server = Server::start(&host, "");
    let program = example("python", &server);
    assert!(program.lines().count() < 30);
    let worker = Process::start(
        "worker",
        Command::new("python3").args(["-c", &program]).current_dir(&*host.0),
    );
    let _service = Service::start(&host, "a");
    for name in ["ada", "bob", "eve"] {
        server.post("mails/push", format!(r#"{{"value":{{"to":"{name}"}}}}"#)).ok();
        assert_eq!(worker.next_line(), format!("sending to {name}"));
    }
    wait_until_confirmed(&server);
}

#[test]
fn the_python_worker_and_its_server_are_stopped_killed_and_run_twice() {
    if !has_programs(&["python3"]) {
        return;
    }
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let command = format!("http -n shop -l {} --token-file http.token", reserved_addr());
    let mut server = Server::of(&host, host.spawn(&command));
    let second_server = Server::start(&host, "");
    let program = example("python", &server).replace("timeout_ms=60000", "timeout_ms=1000");
    let start = |program: &str| {
        Process::start(
            "worker",
            Command::new("python3").args(["-c", program]).current_dir(&*host.0),
        )
    };
    let push = |name: &str| {
        second_server.post("mails/push", format!(r#"{{"value":{{"to":"{name}"}}}}"#)).ok();
    };
    for signal in ["TERM", "KILL"] {
        // This worker stays in the middle of its job.
        let mut first = start(&program.replace("flush=True)", "flush=True); input()"));
        push(signal);
        first.wait_for_line(signal);
        let second = start(&program);
        push("beside");
        second.wait_for_line("beside");
        first.signal(signal);
        first.exited();
        second.wait_for_line(signal);

        server.running.signal(signal);
        server.running.exited();
        server = Server::of(&host, host.spawn(&command));
        push("later");
        second.wait_for_line("later");
        wait_until_confirmed(&second_server);
    }
}

/// `SCHEMATHESIS_MAX_EXAMPLES=100` runs all phases with a random seed, which takes minutes.
#[test]
fn schemathesis_finds_no_server_error_and_no_departure_from_the_description() {
    if !has_programs(&["schemathesis"]) {
        return;
    }
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let server = Server::start(&host, "");
    // `pub` is unavailable without a consumer.
    let _consumer = host.follow("tail readings");
    host.0.write("hooks.py", include_str!("hooks.py"));
    let mut run = Command::new("schemathesis");
    run.current_dir(host.0.path()).env("SCHEMATHESIS_HOOKS", "hooks").env("no_proxy", "*");
    run.args(["run", &format!("http://{}/openapi.json", server.addr), "--no-color"]);
    run.args(["--header", &format!("Authorization: Bearer {}", server.token)]);
    // These never end, or fail with 5xx on purpose.
    run.args(["--exclude-path-regex", "/(watch|tail)$|^/v1/(stuck|ratios|frozen)/"]);
    // The description cannot tell which keys and values the service's types accept.
    run.args(["--checks=all", "--exclude-checks=positive_data_acceptance"]);
    let examples = size::pick("--max-examples=1", "--max-examples=5");
    match std::env::var("SCHEMATHESIS_MAX_EXAMPLES") {
        Ok(count) => run.args(["--max-examples", &count]),
        Err(_) => run.args(["--phases=fuzzing", examples, "--generation-deterministic"]),
    };
    let ran = Process::start("schemathesis", &mut run).long_run().finish();
    println!("{}{}", ran.out, ran.err);
    assert_eq!(ran.code, 0);
}

fn wait_until_confirmed(server: &Server) {
    eventually(|| {
        let stats = server.post("mails/stats", "").ok();
        ["ready", "delayed", "running", "dead"].iter().all(|it| stats[it] == 0)
    });
}

/// Returns the guide's code block in `language`, with the port of `server`.
fn example(language: &str, server: &Server) -> String {
    let (_, rest) = GUIDE.split_once(&format!("```{language}\n")).expect("a code block");
    let (code, _) = rest.split_once("```").expect("the end of the block");
    code.replace("4480", &server.addr.port().to_string())
}

/// Removes the numbers of versions and job ids, which depend on earlier writes.
fn without_counters<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<String> {
    let is_counter = |it: &Value| it["version"].is_u64() || it["id"].is_u64();
    let strip = |line: &str| match serde_json::from_str(line).is_ok_and(|it| is_counter(&it)) {
        true => line.replace(|c: char| c.is_ascii_digit(), ""),
        false => line.to_owned(),
    };
    lines.map(strip).collect()
}
