//! The alerting rules in `deploy/`, evaluated by `promtool` on the metrics of nodes that fail.
#![cfg(feature = "prometheus")]

mod behind;
mod expiry;
mod failures;
mod queues;
mod recorder;
mod site;

use mosaik_testkit::{
    alerts::{RULES, is_time},
    alone::in_own_process,
};

use crate::telemetry::{dashboard::busy_network, prometheus::scrape};

/// Returns the names of the metrics that the rules read.
fn metrics_of_rules() -> impl Iterator<Item = &'static str> {
    let words = RULES.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    words.filter(|word| word.starts_with("mosaik_"))
}

/// A scenario names an alert only to assert that it fires.
#[test]
fn every_alert_has_a_scenario() {
    let scenarios = concat!(
        include_str!("alerts/expiry.rs"),
        include_str!("alerts/failures.rs"),
        include_str!("alerts/queues.rs"),
        include_str!("../../cli/tests/data/http/expiry.rs"),
    );
    let alerts: Vec<_> =
        RULES.lines().filter_map(|line| line.trim().strip_prefix("- alert: Mosaik")).collect();
    assert_eq!(alerts.len(), RULES.matches("alert: ").count());
    for alert in alerts {
        assert!(scenarios.contains(&format!("\"{alert}\"")), "no scenario raises Mosaik{alert}");
    }
}

#[test]
fn the_manual_lists_every_alert() {
    let manual = include_str!("../../docs/reference/metrics.md");
    for alert in RULES.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(manual.contains(&format!("| `{alert}` |")), "{alert} has no row");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rules_use_only_exported_metrics() {
    if !in_own_process(module_path!(), "the_rules_use_only_exported_metrics") {
        return;
    }
    let page = scrape(busy_network().await, "/metrics");
    assert!(metrics_of_rules().count() > 0);
    // A healthy network has no series of these, so `behind` and the scenarios of expiry check them.
    let is_rare = |it: &str| [behind::GROUPS, behind::EVENTUAL].contains(&it) || is_time(it);
    for metric in metrics_of_rules().filter(|it| !is_rare(it)) {
        let series = page.lines().find(|line| line.starts_with(&format!("{metric}{{")));
        let series = series.unwrap_or_else(|| panic!("{metric} is not exported"));
        let is_of_group = series.contains("group=");
        assert!(series.contains("name=") || !is_of_group, "{series}");
    }
}
