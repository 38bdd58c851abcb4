//! The Markdown tables. A cell has a median and a range, and each table names its runs.

use crate::{
    comparison::Comparison,
    layout::{MOSAIK, OPEN_LOOPS, PEERS, PHASES, SECTIONS, Section},
    records::{Record, Records, Run},
    statistics::{Summary, number},
};

const PERCENTILES: [&str; 4] = ["p50", "p99", "p99.9", "max"];

/// Returns each table with the name of its markers.
pub(crate) fn all(records: &Records) -> Vec<(&'static str, String)> {
    SECTIONS
        .into_iter()
        .map(|section| (section.anchor, comparisons(records, section)))
        .chain([("tail", latencies(records)), ("behind", losses(records))])
        .collect()
}

/// Returns a table with a column for each system. The cell of another system ends with mosaik's
/// lead over it.
fn comparisons(records: &Records, section: Section) -> String {
    let is_measured =
        |system| section.lines.iter().any(|line| records.get(line.row, system).is_some());
    let peers = Vec::from_iter(section.peers.iter().filter(|(system, _)| is_measured(system)));
    let mut table =
        Table::new(["", "mosaik"].into_iter().chain(peers.iter().map(|(_, name)| *name)));
    for line in section.lines {
        let Some(ours) = records.get(line.row, section.ours) else { continue };
        let mut cells = vec![line.label.to_owned(), cell(ours, line.figure)];
        let mut sources = vec![("mosaik", ours)];
        for &&(system, name) in &peers {
            let theirs = records.get(line.row, system);
            let figure = theirs.map(|record| cell(record, line.figure)).unwrap_or_default();
            let comparison = Comparison::new(records, *line, section.ours, (system, name));
            cells.push(match comparison.map(|found| found.lead()) {
                Some(lead) if lead < 1.0 => format!("{figure}<br>**{lead:.2}×**"),
                Some(lead) => format!("{figure}<br>{lead:.2}×"),
                None => figure,
            });
            sources.extend(theirs.map(|record| (name, record)));
        }
        table.add(&cells, &sources);
    }
    table.finish()
}

/// Returns the table of the open loops, with a line for each phase and system.
fn latencies(records: &Records) -> String {
    let mut table = Table::new(["ms", "system"].into_iter().chain(PERCENTILES).chain(["event, s"]));
    for (row, mut label) in open_loop_rows(records) {
        let systems = [(MOSAIK, "mosaik")].into_iter().chain(PEERS);
        let measured =
            systems.filter_map(|(system, name)| Some((name, records.get(&row, system)?)));
        for (name, record) in measured {
            let mark = |figure: &str, text: String| {
                let is_behind = name == "mosaik" && is_slower(records, &row, figure, median);
                if is_behind { format!("**{text}**") } else { text }
            };
            let failed: f64 = record.figures.get("failed").into_iter().flatten().sum();
            let system = if failed > 0.0 {
                format!("{name}, {} retries", number(failed))
            } else {
                name.to_owned()
            };
            let mut cells = vec![std::mem::take(&mut label), system];
            cells.extend(PERCENTILES.map(|figure| mark(figure, cell(record, figure))));
            let duration = record.summary("duration").map(|it| mark("duration", it.to_string()));
            cells.push(duration.unwrap_or_default());
            table.add(&cells, &[(name, record)]);
        }
    }
    table.finish()
}

/// Returns the list of all rows in which mosaik is behind. Their figures stand in the other tables.
fn losses(records: &Records) -> String {
    let mut list = String::new();
    for section in SECTIONS {
        let mut rows = String::new();
        for line in section.lines {
            let all = Comparison::with_each(records, section, *line);
            let ahead = Vec::from_iter(all.filter(|it| it.lead() < 1.0).map(|it| it.theirs.name));
            if !ahead.is_empty() {
                rows += &format!("  - {}: {}\n", line.label, ahead.join(", "));
            }
        }
        list += &with_heading(section.title, section.anchor, &rows);
    }
    let mut rows = String::new();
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
            rows += &format!("  - {label}: {}\n", lost.join(", "));
        }
    }
    list += &with_heading("Tail latency", "tail-latency", &rows);
    if list.is_empty() { "None.\n".to_owned() } else { list }
}

/// Puts the lost rows of a table, if there are any, under a link to it.
fn with_heading(title: &str, anchor: &str, rows: &str) -> String {
    if rows.is_empty() { String::new() } else { format!("- [{title}](#{anchor})\n{rows}") }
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

/// A table with its runs below it. If there are several, a last column refers to them by number.
struct Table<'a> {
    columns: Vec<&'a str>,
    /// The cells of each line, and the numbers of its runs.
    lines: Vec<(String, String)>,
    /// Each run, with the names and versions of the other systems in it.
    runs: Vec<(&'a Run, Vec<String>)>,
}

impl<'a> Table<'a> {
    fn new(columns: impl Iterator<Item = &'a str>) -> Self {
        Self { columns: columns.collect(), lines: vec![], runs: vec![] }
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
            let version = record.product(name);
            if !record.version.is_empty() && !versions.contains(&version) {
                versions.push(version);
            }
            numbers.push((index + 1).to_string());
        }
        numbers.dedup();
        self.lines.push((cells.join(" | "), numbers.join(", ")));
    }

    fn finish(mut self) -> String {
        if self.runs.is_empty() {
            return "Not measured.\n".to_owned();
        }
        let is_numbered = self.runs.len() > 1;
        self.columns.extend(is_numbered.then_some("run"));
        let alignment = "--:|".repeat(self.columns.len() - 1);
        let mut text = format!("| {} |\n|---|{alignment}\n", self.columns.join(" | "));
        for (cells, numbers) in &self.lines {
            text += &if is_numbered {
                format!("| {cells} | {numbers} |\n")
            } else {
                format!("| {cells} |\n")
            };
        }
        text += "\n";
        for ((run, versions), number) in self.runs.iter().zip(1..) {
            let Run { commit, date, machine, rounds } = run;
            if is_numbered {
                text += &format!("{number}. ");
            }
            let plural = if *rounds == 1 { "" } else { "s" };
            text += &format!("Commit {commit}, {date}, {rounds} round{plural}");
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
    use crate::layout::{DURABLE, MESSAGING, MESSAGING_UDP, ONE_PORT};

    fn assert_has_lines(table: &str, expected: &[&str]) {
        let found = Vec::from_iter(table.lines().filter(|line| expected.contains(line)));
        assert_eq!(found, expected, "{table}");
    }

    #[test]
    fn a_line_is_compared_with_each_peer_and_names_its_runs() {
        let records = Records::sample(&[
            "lan/pubsub/32B/1:1 mosaik new =9000,8000,7000",
            "lan/pubsub/32B/1:1 zenoh old =2000,2000",
            "lan/pubsub/32B/1:1 nats old =4000,4000,4000",
            "lan/roundtrip mosaik old p50=80,80,80",
            "lan/roundtrip zenoh old p50=60,60,60",
            "lan/roundtrip nats old",
        ]);
        let expected = [
            "|  | mosaik | zenoh | NATS | run |",
            "|---|--:|--:|--:|--:|",
            "| items/s of 32 B | 8,000 (7,000–9,000) | 2,000; 1 of 3 failed<br>4.00× | 4,000<br>2.00× | 1, 2 |",
            "| round trip, µs | 80 | 60<br>**0.75×** | failed | 2 |",
            "1. Commit new, 2026-01-02, 3 rounds; a machine.",
            "2. Commit old, 2026-01-02, 3 rounds, zenoh 1.0, NATS 1.0; a machine.",
        ];
        assert_has_lines(&comparisons(&records, MESSAGING), &expected);
        assert_eq!(comparisons(&records, DURABLE), "Not measured.\n");
    }

    #[test]
    fn udp_is_compared_with_quic_but_also_loses_to_tcp() {
        let records = Records::sample(&[
            "lan/pubsub/64KiB/1:1 mosaik c =9,9,9",
            "lan/pubsub/64KiB/1:1 mosaik-udp c =4,4,4",
            "lan/pubsub/64KiB/1:1 quinn c =5,5,5",
            "lan/pubsub/64KiB/1:1 zenoh c =8,8,8",
            "lan/pubsub/64KiB/1:1 zenoh-quic c =2,2,2",
        ]);
        let expected = [
            "|  | mosaik | zenoh QUIC | quinn |",
            "| items/s of 64 KiB | 4 | 2<br>2.00× | 5<br>**0.80×** |",
            "Commit c, 2026-01-02, 3 rounds, zenoh 1.0, quinn 1.0; a machine.",
        ];
        assert_has_lines(&comparisons(&records, MESSAGING_UDP), &expected);
        let expected = "- [UDP only](#udp-only)\n  - items/s of 64 KiB: zenoh, quinn\n";
        assert_eq!(losses(&records), expected);
    }

    #[test]
    fn one_open_port_is_compared_with_open_ports_but_loses_only_to_other_systems() {
        let records = Records::sample(&[
            "lan/pubsub/64KiB/1:1 mosaik c =10,10,10",
            "lan/pubsub/64KiB/1:1 mosaik-one-port c =8,8,8",
            "lan/pubsub/64KiB/1:1 zenoh c =9,9,9",
        ]);
        let expected = [
            "|  | mosaik | with all ports open |",
            "| items/s of 64 KiB | 8 | 10<br>**0.80×** |",
            "Commit c, 2026-01-02, 3 rounds; a machine.",
        ];
        assert_has_lines(&comparisons(&records, ONE_PORT), &expected);
        let expected = "- [One open port](#one-open-port)\n  - items/s of 64 KiB: zenoh\n";
        assert_eq!(losses(&records), expected);
    }

    #[test]
    fn latencies_show_lost_figures_every_failure_and_other_sizes() {
        let records = Records::sample(&[
            "lan/tail/8KiB/join@2000 mosaik c p50=1 p99=2 p99.9=3 max=4 failed=0,0,0 duration=7",
            "lan/tail/8KiB/steady mosaik c p50=1 p99=9 p99.9=9 max=9 failed=0,5,0 snapshots=3",
            "lan/tail/8KiB/steady etcd c p50=2 p99=8 p99.9=9 max=10 failed=0,0,0",
        ]);
        let expected = [
            "| 8 KiB in 200 MB, steady for 2 s | mosaik, 5 retries | 1 | **9** | 9 | 9 |  |",
            "|  | etcd | 2 | 8 | 9 | 10 |  |",
            "| 8 KiB in 2,000 MB, join | mosaik | 1 | 2 | 3 | 4 | 7 |",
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
            "- [Durable writes](#durable-writes)",
            "  - jobs/s, 1 caller: NATS",
            "- [Tail latency](#tail-latency)",
            "  - 8 KiB in 200 MB, steady for 2 s: the slowest operation of all rounds",
            "  - jobs, backup: p99, the length of the event",
        ];
        assert_eq!(Vec::from_iter(losses(&records).lines()), expected);
        assert_eq!(losses(&Records::default()), "None.\n");
    }
}
