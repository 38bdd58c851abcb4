//! The alerting rules in `deploy/`.
#![cfg(feature = "prometheus")]

use std::process::Command;

use mosaik_testkit::alone::in_own_process;

use crate::telemetry::{dashboard::busy_network, prometheus::scrape};

const RULES: &str = include_str!("../../deploy/alerts.yml");

#[test]
fn the_rules_pass_their_unit_tests() {
    let tests = include_str!("../../deploy/alerts.test.yml");
    for alert in RULES.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(tests.contains(&format!("alertname=\"{alert}\"")), "{alert} never fires in a test");
    }
    let mut promtool = Command::new("promtool");
    promtool.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy"));
    let Ok(output) = promtool.args(["test", "rules", "alerts.test.yml"]).output() else {
        return mosaik_testkit::skip("needs `promtool` to evaluate the rules");
    };
    let [out, err] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(output.status.success(), "{out}{err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rules_use_only_exported_metrics() {
    if !in_own_process(module_path!(), "the_rules_use_only_exported_metrics") {
        return;
    }
    let page = scrape(busy_network().await, "/metrics");
    let words = RULES.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    let metrics: Vec<_> = words.filter(|word| word.starts_with("mosaik_")).collect();
    assert!(!metrics.is_empty());
    for metric in metrics {
        let series = page.lines().find(|line| line.starts_with(&format!("{metric}{{")));
        let series = series.unwrap_or_else(|| panic!("{metric} is not exported"));
        assert!(series.contains("name=") || !metric.starts_with("mosaik_groups"), "{series}");
    }
}
