//! The Markdown tables. A cell has a median and a range, and each line names its run.

use crate::{
    comparison::Comparison,
    layout::{DURABLE, Line, MESSAGING, MOSAIK, OPEN_LOOPS, PEERS, PHASES},
    records::{Record, Records, Run},
    statistics::{Summary, number},
};

const PERCENTILES: [&str; 4] = ["p50", "p99", "p99.9", "max"];

/// Returns each table with the name of its markers.
pub(crate) fn all(records: &Records) -> [(&'static str, String); 4] {
    [
        ("messaging", comparisons(records, &MESSAGING)),
        ("durable", comparisons(records, &DURABLE)),
        ("tail", latencies(records)),
        ("behind", losses(records)),
    ]
}

/// Returns a table with a column for each system.
fn comparisons(records: &Records, lines: &[Line]) -> String {
    let is_measured = |system| lines.iter().any(|line| records.get(line.row, system).is_some());
    let peers = Vec::from_iter(PEERS.into_iter().filter(|(system, _)| is_measured(system)));
    let names = peers.iter().map(|(_, name)| *name);
    let mut table = Table::new(["", "mosaik"].into_iter().chain(names).chain(["lead"]));
    for line in lines {
        let Some(ours) = records.get(line.row, line.ours) else { continue };
        let mut cells = vec![line.label.to_owned(), cell(ours, line.figure)];
        let mut sources = vec![("mosaik", ours)];
        for (system, name) in &peers {
            let theirs = records.get(line.row, system);
            cells.push(theirs.map(|record| cell(record, line.figure)).unwrap_or_default());
            sources.extend(theirs.map(|record| (*name, record)));
        }
        cells.push(match Comparison::new(records, *line).map(|found| found.lead()) {
            Some(lead) if lead < 1.0 => format!("**{lead:.2}**"),
            Some(lead) => format!("{lead:.2}"),
            None => String::new(),
        });
        table.add(&cells, &sources);
    }
    table.finish(
        "*Lead* is the factor by which mosaik is better than the best other system; bold where it \
         is behind.",
    )
}

/// Returns the table of the open loops, with a line for each phase and system.
fn latencies(records: &Records) -> String {
    let header = ["ms", "system"].into_iter().chain(PERCENTILES);
    let mut table = Table::new(header.chain(["failed", "event, s", "snapshots"]));
    for (row, mut label) in open_loop_rows(records) {
        let systems = [(MOSAIK, "mosaik")].into_iter().chain(PEERS);
        let measured =
            systems.filter_map(|(system, name)| Some((name, records.get(&row, system)?)));
        for (name, record) in measured {
            let mark = |figure: &str, text: String| {
                let is_behind = name == "mosaik" && is_slower(records, &row, figure, median);
                if is_behind { format!("**{text}**") } else { text }
            };
            let mut cells = vec![std::mem::take(&mut label), name.to_owned()];
            cells.extend(PERCENTILES.map(|figure| mark(figure, cell(record, figure))));
            let failed = record.figures.get("failed").map(|rounds| number(rounds.iter().sum()));
            cells.push(failed.unwrap_or_default());
            for figure in ["duration", "snapshots"] {
                let summary = record.summary(figure);
                cells.push(summary.map(|it| mark(figure, it.to_string())).unwrap_or_default());
            }
            table.add(&cells, &[(name, record)]);
        }
    }
    table.finish(
        "Bold figures are those in which mosaik is behind. *Failed* counts the operations of all \
         rounds that had to be retried.",
    )
}

/// Returns the list of all rows in which mosaik is behind. Their figures stand in the other tables.
fn losses(records: &Records) -> String {
    let mut list = String::new();
    for (anchor, lines) in [("messaging", &MESSAGING[..]), ("durable-writes", &DURABLE)] {
        let all = lines.iter().filter_map(|line| Comparison::new(records, *line));
        for lost in all.filter(|comparison| comparison.lead() < 1.0) {
            list += &format!("- [{}](#{anchor})\n", lost.line.label);
        }
    }
    for (row, label) in open_loop_rows(records) {
        let is_lost = |figure: &&str| is_slower(records, &row, figure, median);
        let mut lost = Vec::from_iter(PERCENTILES.into_iter().filter(is_lost));
        if is_lost(&"duration") {
            lost.push("the length of the event");
        }
        // A median hides a pause in a single round.
        if !is_lost(&"max") && is_slower(records, &row, "max", |summary| summary.max) {
            lost.push("the slowest operation of all rounds");
        }
        if !lost.is_empty() {
            list += &format!("- [{label}](#tail-latency): {}\n", lost.join(", "));
        }
    }
    if list.is_empty() { "None.\n".to_owned() } else { list }
}

/// True if a `statistic` of a figure is higher for mosaik than for another system.
fn is_slower(records: &Records, row: &str, figure: &str, statistic: fn(Summary) -> f64) -> bool {
    let of = |system| Some(statistic(records.get(row, system)?.summary(figure)?));
    let mut others = PEERS.into_iter().filter_map(|(system, _)| of(system));
    of(MOSAIK).is_some_and(|ours| others.any(|theirs| theirs < ours))
}

const fn median(summary: Summary) -> f64 {
    summary.median
}

/// Returns the names and labels of the open loops' rows. Those with other content than the default
/// have its size as a suffix, such as `@2000`.
fn open_loop_rows(records: &Records) -> Vec<(String, String)> {
    let stored = records.rows();
    let mut sizes = Vec::from_iter(stored.iter().map(|row| row.split_once('@')?.1.parse().ok()));
    sizes.sort_unstable();
    sizes.dedup();
    let mut rows = Vec::new();
    for (name, values, default_content) in OPEN_LOOPS {
        for size in &sizes {
            let (suffix, content) = match *size {
                None::<u32> => (String::new(), default_content.to_owned()),
                Some(size) => (format!("@{size}"), format!(" in {} MB", number(size.into()))),
            };
            for phase in PHASES {
                let row = format!("{name}/{phase}{suffix}");
                let mut label = format!("{values}{content}, {phase}");
                if let Some(record) = records.get(&row, MOSAIK).filter(|_| phase == "steady") {
                    label += &format!(" for {} s", record.seconds);
                }
                rows.push((row, label));
            }
        }
    }
    rows
}

fn cell(record: &Record, figure: &str) -> String {
    match (record.summary(figure), record.failed_rounds()) {
        (None, _) => "failed".to_owned(),
        (Some(summary), 0) => summary.to_string(),
        (Some(summary), failed) => format!("{summary}; {failed} of {} failed", record.run.rounds),
    }
}

/// A table whose last column refers to a numbered list of runs below it.
struct Table<'a> {
    text: String,
    /// Each run, with the names and versions of the other systems in it.
    runs: Vec<(&'a Run, Vec<String>)>,
}

impl<'a> Table<'a> {
    fn new(columns: impl Iterator<Item = &'a str>) -> Self {
        let columns = Vec::from_iter(columns);
        let alignment = "--:|".repeat(columns.len());
        Self {
            text: format!("| {} | run |\n|---|{alignment}\n", columns.join(" | ")),
            runs: vec![],
        }
    }

    /// Adds a line. `sources` has the records that it shows, with the names of their systems.
    fn add(&mut self, cells: &[String], sources: &[(&str, &'a Record)]) {
        let mut numbers = Vec::new();
        for (name, record) in sources {
            let known = self.runs.iter().position(|(run, _)| **run == record.run);
            let index = known.unwrap_or_else(|| {
                self.runs.push((&record.run, Vec::new()));
                self.runs.len() - 1
            });
            let versions = &mut self.runs[index].1;
            let version = format!("{name} {}", record.version);
            if !record.version.is_empty() && !versions.contains(&version) {
                versions.push(version);
            }
            numbers.push((index + 1).to_string());
        }
        numbers.dedup();
        self.text += &format!("| {} | {} |\n", cells.join(" | "), numbers.join(", "));
    }

    fn finish(self, legend: &str) -> String {
        if self.runs.is_empty() {
            return "Not measured.\n".to_owned();
        }
        let mut text =
            format!("{}\nFigures are medians, with their ranges. {legend}\n\n", self.text);
        for ((run, versions), number) in self.runs.iter().zip(1..) {
            let Run { commit, date, machine, rounds } = run;
            let plural = if *rounds == 1 { "" } else { "s" };
            text += &format!("{number}. Commit {commit}, {date}, {rounds} round{plural}");
            for version in versions {
                text += &format!(", {version}");
            }
            text += &format!("; {machine}.\n");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_has_lines(table: &str, expected: &[&str]) {
        let found = Vec::from_iter(table.lines().filter(|line| expected.contains(line)));
        assert_eq!(found, expected, "{table}");
    }

    #[test]
    fn a_line_is_compared_with_the_best_peer_and_names_its_runs() {
        let records = Records::sample(&[
            "lan/pubsub/32B/1:1 mosaik new =9000,8000,7000",
            "lan/pubsub/32B/1:1 zenoh old =2000,2000",
            "lan/pubsub/32B/1:1 nats old =4000,4000,4000",
            "lan/roundtrip mosaik old p50=80,80,80",
            "lan/roundtrip zenoh old p50=60,60,60",
            "lan/roundtrip nats old",
        ]);
        let expected = [
            "|  | mosaik | zenoh | NATS | lead | run |",
            "|---|--:|--:|--:|--:|--:|",
            "| items of 32 B per second | 8,000 (7,000–9,000) | 2,000; 1 of 3 failed | 4,000 | 2.00 | 1, 2 |",
            "| round trip, µs | 80 | 60 | failed | **0.75** | 2 |",
            "1. Commit new, 2026-01-02, 3 rounds; a machine.",
            "2. Commit old, 2026-01-02, 3 rounds, zenoh 1.0, NATS 1.0; a machine.",
        ];
        assert_has_lines(&comparisons(&records, &MESSAGING), &expected);
        assert_eq!(comparisons(&records, &DURABLE), "Not measured.\n");
    }

    #[test]
    fn latencies_show_lost_figures_every_failure_and_other_sizes() {
        let records = Records::sample(&[
            "lan/tail/8KiB/join@2000 mosaik c p50=1 p99=2 p99.9=3 max=4 failed=0,0,0 duration=7",
            "lan/tail/8KiB/steady mosaik c p50=1 p99=9 p99.9=9 max=9 failed=0,5,0 snapshots=3",
            "lan/tail/8KiB/steady etcd c p50=2 p99=8 p99.9=9 max=10 failed=0,0,0",
        ]);
        let expected = [
            "| 8 KiB in 200 MB, steady for 2 s | mosaik | 1 | **9** | 9 | 9 | 5 |  | 3 | 1 |",
            "|  | etcd | 2 | 8 | 9 | 10 | 0 |  |  | 1 |",
            "| 8 KiB in 2,000 MB, join | mosaik | 1 | 2 | 3 | 4 | 0 | 7 |  | 1 |",
        ];
        assert_has_lines(&latencies(&records), &expected);
    }

    #[test]
    fn the_list_of_losses_has_rates_percentiles_events_and_single_pauses() {
        let records = Records::sample(&[
            "lan/pubsub/32B/1:1 mosaik c =3",
            "lan/pubsub/32B/1:1 zenoh c =2",
            "lan/durable/jobs/1 mosaik c =1",
            "lan/durable/jobs/1 nats c =2",
            "lan/tail/8KiB/steady mosaik c p99=1,1,1 max=2,2,90",
            "lan/tail/8KiB/steady etcd c p99=5,5,5 max=9,9,9",
            "lan/tail/jobs/backup mosaik c p50=1 p99=9 duration=2",
            "lan/tail/jobs/backup nats c p50=1 p99=8 duration=1",
        ]);
        let expected = [
            "- [jobs per second, 1 caller](#durable-writes)",
            "- [8 KiB in 200 MB, steady for 2 s](#tail-latency): the slowest operation of all rounds",
            "- [jobs, backup](#tail-latency): p99, the length of the event",
        ];
        assert_eq!(Vec::from_iter(losses(&records).lines()), expected);
        assert_eq!(losses(&Records::default()), "None.\n");
    }
}
