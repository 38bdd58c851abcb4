//! `watch` and `tail`.

use serde_json::Value;

use crate::{
    data::service::Service,
    host::{Host, growing_timeouts},
};

#[test]
fn a_watch_prints_each_version_and_ends_on_a_signal() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let first: Value = serde_json::from_str(&host.ok(r#"put notes a "1""#)).unwrap();
    host.ok(r#"put notes b "2""#);
    let mut watch = host.follow(&format!("watch notes --since {}", first["version"]));
    assert!(
        watch.next_line().ends_with(r#""changes":[{"type":"inserted","key":"b","value":"2"}]}"#)
    );
    host.ok("del notes a");
    assert!(watch.next_line().contains(r#""type":"removed","key":"a""#));
    watch.signal("TERM");
    assert_eq!(watch.exited().code(), Some(0));
}

#[test]
fn a_stopped_or_killed_watch_resumes_beside_another() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let other = host.follow("watch notes");
    let mut watch = host.follow("watch notes");
    host.ok(r#"put notes a "1""#);
    let mut last = watch.next_line();
    assert_eq!(other.next_line(), last);
    for signal in ["TERM", "KILL"] {
        watch.signal(signal);
        watch.exited();
        host.ok(&format!(r#"put notes a "{signal}""#));
        let seen: Value = serde_json::from_str(&last).unwrap();
        watch = host.follow(&format!("watch notes --since {}", seen["version"]));
        last = watch.next_line();
        assert_eq!(other.next_line(), last);
    }
}

/// JSON-08
#[test]
fn a_watch_finds_a_restarted_node_or_else_fails() {
    let host = Host::new();
    let service = Service::start(&host, "a");
    let patient = host.follow("watch notes");
    let mut attempts =
        growing_timeouts().map(|limit| host.spawn(&format!("watch notes --timeout {limit}")));
    let mut impatient =
        attempts.find(|watch| watch.next_err_line().starts_with("Following")).unwrap();
    service.stop();
    assert_eq!(impatient.exited().code(), Some(3));
    let _service = Service::start(&host, "a");
    host.ok(r#"put notes a "1""#);
    patient.wait_for_line(r#""key":"a""#);
}

#[test]
fn a_tail_prints_what_is_published_or_appended() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    host.assert_times_out("pub readings 0", 3, &["no consumer"]);
    let tail = host.follow("tail readings");
    host.ok("pub readings -1.5");
    host.piped("pub readings", "2.5\n3.5").success();
    for value in ["-1.5", "2.5", "3.5"] {
        assert_eq!(tail.next_line(), format!(r#"{{"value":{value}}}"#));
    }
    let tail = host.follow("tail events");
    host.ok(r#"push events "opened""#);
    assert!(tail.next_line().ends_with(r#""value":"opened"}"#));
}

#[cfg(target_os = "linux")]
#[test]
fn an_idle_watch_ends_when_its_reader_leaves() {
    use std::io::{BufRead as _, BufReader};

    let host = Host::new();
    let _service = Service::start(&host, "a");
    let mut watch =
        mosaik_testkit::ChildGuard::spawn(&mut host.cli("watch notes --reset")).unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("end")));
    drop(lines);
    assert_eq!(watch.exited().code(), Some(0));
}
