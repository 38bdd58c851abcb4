//! `watch` and `tail`.

use std::process::Command;

use serde_json::Value;

use crate::data::{
    service::Service,
    support::{Host, eventually, exit_code},
};

#[test]
fn a_watch_prints_each_version_and_ends_on_a_signal() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let first: Value = serde_json::from_str(&host.ok(r#"put notes a "1""#)).unwrap();
    host.ok(r#"put notes b "2""#);
    let mut watch = host.follow(&format!("watch notes --since {}", first["version"]));
    assert!(watch.line().ends_with(r#""changes":[{"type":"inserted","key":"b","value":"2"}]}"#));
    host.ok("del notes a");
    assert!(watch.line().contains(r#""type":"removed","key":"a""#));
    let kill = format!("kill -TERM {}", watch.process.id());
    assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    assert_eq!(exit_code(&mut watch.process), Some(0));
}

/// JSON-08
#[test]
fn a_watch_finds_a_restarted_node_or_else_fails() {
    let host = Host::new();
    let service = Service::start(&host, "a");
    let patient = host.follow("watch notes");
    let mut impatient = host.follow("watch notes --timeout 3s");
    service.stop();
    assert_eq!(exit_code(&mut impatient.process), Some(3));
    let _service = Service::start(&host, "a");
    host.ok(r#"put notes a "1""#);
    eventually(|| patient.line().contains(r#""key":"a""#).then_some(()));
}

#[test]
fn a_tail_prints_what_is_published_or_appended() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    host.mosaik("pub readings 0").fails(3, &["no consumer"]);
    let tail = host.follow("tail readings");
    host.ok("pub readings -1.5");
    host.piped("pub readings", "2.5\n3.5").success();
    for value in ["-1.5", "2.5", "3.5"] {
        assert_eq!(tail.line(), format!(r#"{{"value":{value}}}"#));
    }
    let tail = host.follow("tail events");
    host.ok(r#"push events "opened""#);
    assert!(tail.line().ends_with(r#""value":"opened"}"#));
}

#[cfg(target_os = "linux")]
#[test]
fn an_idle_watch_ends_when_its_reader_leaves() {
    use std::io::{BufRead as _, BufReader};

    let host = Host::new();
    let _service = Service::start(&host, "a");
    let mut watch = host.cli("watch notes --reset").spawn().unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("end")));
    drop(lines);
    assert_eq!(exit_code(&mut watch), Some(0));
}
