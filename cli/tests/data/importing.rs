//! Exports, imports, and other input from standard input.

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader},
    net::SocketAddr,
    os::unix::process::ExitStatusExt as _,
};

use mosaik::{
    Network,
    collections::eventual,
    driver::book::Books,
    json::{Api, Audience},
};
use mosaik_testkit::{ChildGuard, CommandOutput, blocking::eventually, size};
use serde::{Deserialize, Serialize};

use crate::{
    data::{service::Service, serving::serve},
    host::Host,
};

/// Returns entries of `stock` in the order of their keys.
fn stock(count: usize) -> String {
    let entry = |n| format!("{{\"key\":\"{n:06}\",\"value\":{{\"cents\":{n},\"count\":1}}}}\n");
    (0..count).map(entry).collect()
}

/// Waits for a command whose standard output the test has redirected, closed or read in part.
fn wait_with_output(mut child: ChildGuard) -> CommandOutput {
    let out = child.stdout.take().map(|pipe| io::read_to_string(pipe).expect("text"));
    let code = child.exited().code().expect("the process was not killed by a signal");
    let err = io::read_to_string(child.stderr.take().expect("a pipe")).expect("text");
    CommandOutput { code, out: out.unwrap_or_default(), err }
}

/// JSON-07
#[test]
fn the_export_of_each_kind_imports_as_an_equal_collection() {
    let hosts = [Host::new(), Host::new()];
    let _services = hosts.each_ref().map(|host| Service::start(host, "a"));
    let [from, to] = &hosts;
    // More than one batch of 4,096 values.
    let entries = stock(size::pick(5_000, 20_000));
    from.redirected("put stock", &entries).success();
    assert!(from.mosaik("get stock").out == entries);
    for line in [
        "put tags red",
        "push steps -1",
        "push steps 2",
        r#"put motto "hello""#,
        r#"put founder "ann""#,
        "put visits -3",
        r#"put tasks sweep "floor" --priority 2"#,
        r#"push events "opened""#,
        "put scores ann 7",
    ] {
        from.ok(line);
    }
    for name in "stock tags steps motto founder visits tasks scores".split(' ') {
        let export = from.ok(&format!("get {name}"));
        to.piped(&format!("put {name}"), export.clone()).success();
        assert!(!export.is_empty() && to.ok(&format!("get {name}")) == export, "{name}");
    }
    // A log assigns its own offsets.
    to.piped("put events", from.ok("get events")).success();
    assert!(to.ok("get events").ends_with(r#","value":"opened"}"#));
    assert_eq!(to.ok("put notes"), r#"{"count":0}"#);
    to.mosaik("put visits 5").fails(1, &["nothing changed"]);
}

/// JSON-02
#[test]
fn editors_and_shells_do_not_change_the_result() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let pretty = "\u{feff}\r\n{\r\n\t\"key\": \"é\",\r\n\t\"value\": \"🍐\"\r\n}\r\n\r\n";
    let wide = pretty.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for input in [pretty.as_bytes().to_vec(), wide] {
        assert_eq!(host.redirected("put notes -", input).success(), r#"{"count":1}"#);
        assert_eq!(host.ok("get notes"), r#"{"key":"é","value":"🍐"}"#);
        host.ok("del notes é");
    }
    host.piped("put notes", r#"[{"key":"a","value":"b"}]"#).fails(2, &["line 1", "array"]);
}

#[test]
fn a_bad_line_in_a_file_changes_nothing() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    for (bad, cause) in [
        (r#"{"key":"x","value":{"cents":"free","count":1}}"#, "line 5001: value.cents: "),
        (r#"{"key":"x","value":{"cen"#, "line 5001: invalid JSON"),
    ] {
        host.redirected("put stock", stock(5_000) + bad).fails(2, &[cause, "Nothing was written"]);
    }
    assert_eq!(host.ok("get stock"), "");
}

/// A number whose conversion panics for 13, so that the request gets no response.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "u32")]
struct Lucky(u32);

impl From<u32> for Lucky {
    fn from(number: u32) -> Self {
        assert_ne!(number, 13, "the test injects this failure");
        Self(number)
    }
}

#[test]
fn a_lost_response_has_an_unknown_outcome_only_if_the_request_was_a_write() {
    let host = Host::new();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _network = runtime.block_on(async {
        let builder = Network::builder("shop")
            .with_addresses(SocketAddr::from(([127, 0, 0, 1], 0)))
            .with_books(Books::with_host_dir(host.0.join("book")));
        let network = builder.build().await.unwrap();
        let api = Api::new(&network).readers(Audience::anybody()).writers(Audience::anybody());
        let api = api.with("draws", eventual::Vec::<Lucky>::new(&network, "draws"));
        tokio::spawn(api.serve().unwrap());
        network
    });

    let checked = host.redirected("push draws", "7\n13\n");
    checked.fails(3, &["the input could not be checked", "Nothing was written"]);
    assert!(!checked.err.contains("applied") && !checked.err.contains("repeat"), "{}", checked.err);
    assert_eq!(host.ok("get draws"), "");

    let written = host.piped("push draws", "13\n");
    written.fails(4, &["may have been applied", "Unknown: lines 1 to 1"]);
}

#[test]
fn a_pipe_is_written_as_it_arrives_and_a_bad_line_ends_it() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let mut push = host.spawn("push steps");
    push.send("1\n2\n");
    eventually(|| host.ok("get steps").lines().count() == 2);
    push.send("3\n\"four\"\n5\n");
    assert_eq!(push.exited().code(), Some(2));
    let message = push.next_err_line();
    assert!(message.contains("line 4: invalid type"), "{message}");
    assert!(message.ends_with("Written: 2 values, through line 2. The rest was not written"));
    assert_eq!(host.ok("get steps").lines().count(), 2);
}

#[test]
fn an_incomplete_export_fails_unless_its_reader_has_left() {
    let host = Host::new();
    let service = Service::start(&host, "a");
    let ratios = host.mosaik("get ratios");
    ratios.fails(1, &["1 line"]);
    assert_eq!(ratios.out.lines().count(), 3);

    // Far more than the pipe and the connection buffer.
    let note = |n| format!("{{\"key\":\"{n}\",\"value\":\"{}\"}}\n", "x".repeat(100_000));
    host.piped("put notes", (0..120).map(note).collect::<String>()).success();
    if let Ok(full) = File::options().write(true).open("/dev/full") {
        wait_with_output(ChildGuard::spawn(host.cli("get notes").stdout(full)).unwrap())
            .fails(2, &["cannot write"]);
    }
    let start_export = || {
        let mut export = ChildGuard::spawn(&mut host.cli("get notes")).unwrap();
        BufReader::new(export.stdout.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
        export
    };
    let mut head = start_export();
    drop(head.stdout.take());
    let head = wait_with_output(head);
    assert_eq!((head.code, &*head.err), (0, ""));

    let export = start_export();
    drop(service);
    wait_with_output(export).fails(3, &["cut short"]);
}

#[cfg(target_os = "linux")]
#[test]
fn a_call_or_a_request_that_was_applied_succeeds_although_its_output_is_full() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    for command in
        ["call price [1]", "request visits add", r#"push mails {"to":"ann"}"#, "request mails take"]
    {
        let full = File::create("/dev/full").unwrap();
        let output = wait_with_output(ChildGuard::spawn(host.cli(command).stdout(full)).unwrap());
        assert_eq!(output.code, 0, "{command}: {}", output.err);
        assert!(output.err.contains("the request succeeded, but"), "{command}: {}", output.err);
    }
}

#[test]
fn an_import_and_an_export_to_a_file_end_with_their_count() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    assert!(host.redirected("put stock", stock(3)).err.ends_with("Wrote 3 values to stock\n"));
    let export = |line| {
        let file = File::create(host.0.join("export")).unwrap();
        wait_with_output(ChildGuard::spawn(host.cli(line).stdout(file)).unwrap()).err
    };
    assert_eq!(export("get stock"), "Exported 3 values from stock\n");
    assert_eq!(export("get stock 000001"), "");
    assert_eq!(host.mosaik("get stock").err, "");

    let both = File::create(host.0.join("both")).unwrap();
    let mut export = host.cli("get stock");
    export.stderr(both.try_clone().unwrap()).stdout(both);
    assert!(ChildGuard::spawn(&mut export).unwrap().exited().success());
    let exported = std::fs::read_to_string(host.0.join("both")).unwrap();
    assert_eq!(exported.trim_end(), host.ok("get stock"));
}

#[test]
fn the_export_of_the_largest_value_can_be_imported() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let line = |text: &str| format!(r#"{{"key":"k","value":"{text}"}}"#);
    let largest = line(&"x".repeat(mosaik::json::internal::MAX_REQUEST_BYTES - line("").len()));
    let imported = host.piped("put notes", largest);
    assert!(imported.out.contains(r#"{"count":1}"#), "{}", imported.err);
}

/// CLI-06
#[test]
fn an_import_that_a_signal_ends_says_what_it_has_written() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    for (signal, number, input, written) in [
        ("TERM", 15, "1\n\n2\n3", "2 values, through line 3"),
        ("INT", 2, "1 2 3", "2 values, the last one on line 1"),
    ] {
        let mut push = host.spawn("push steps");
        push.send(input);
        eventually(|| host.ok("get steps").lines().count() == 2);
        push.signal(signal);
        // The end of the input must not complete the number that was cut short.
        push.close_stdin();
        assert_eq!(push.exited().signal(), Some(number));
        push.wait_for_log(&format!("a signal. Written: {written}. The rest was not written"));
        assert_eq!(host.ok("get steps").lines().count(), 2);
        host.ok("clear steps");
    }
}

/// CLI-06
#[test]
fn an_import_that_a_signal_ends_counts_no_batch_without_a_response() {
    let host = Host::new();
    let (member, _) = serve(&host, "data");
    host.ok("create map kv");
    let mut put = host.spawn("put kv");
    put.send("{\"key\":\"a\",\n\"value\":1}\n");
    eventually(|| host.mosaik("get kv a").code == 0);
    // The import has the response for `a` before it sends `b`.
    put.send("{\"key\":\"b\",\"value\":1}\n");
    eventually(|| host.mosaik("get kv b").code == 0);
    member.signal("STOP");
    put.send("{\"key\":\"c\",\"value\":1}\n");
    put.signal("TERM");
    assert_eq!(put.exited().signal(), Some(15));
    let message = put.find_err("the outcome", |lines| lines.last().cloned());
    let outcomes = [
        "1 value, through line 2. Unknown: lines 3 to 3.",
        "2 values, through line 3. Unknown: lines 4 to 4.",
        "2 values, through line 3. The rest",
    ];
    assert!(outcomes.iter().any(|outcome| message.contains(outcome)), "{message}");
}
