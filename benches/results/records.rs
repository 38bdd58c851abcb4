//! The stored figures: one line of tab-separated fields for each row and system.

use std::{collections::BTreeMap, fmt, str::FromStr};

use crate::statistics::{Summary, significant};

const HEADER: &str = "# row\tsystem\tversion\tcommit\tdate\tmachine\trounds\tseconds\tfigures";

/// The latest measurement of each row on each system, by the names of both.
#[derive(Debug, Default, PartialEq)]
pub struct Records(BTreeMap<(String, String), Record>);

/// The rounds of one row on one system.
#[derive(Debug, PartialEq)]
pub struct Record {
    /// The version of the system. Empty for mosaik, which the commit identifies.
    pub version: String,
    /// The circumstances of the measurement.
    pub run: Run,
    /// The length of each round, or the median length of their steady phases.
    pub seconds: f64,
    /// The values of each figure, one for each round that succeeded.
    pub figures: BTreeMap<String, Vec<f64>>,
}

/// The circumstances that the rows of one run share.
#[derive(Clone, Debug, PartialEq)]
pub struct Run {
    /// The commit of this repository.
    pub commit: String,
    /// The day in UTC, as YYYY-MM-DD.
    pub date: String,
    /// The processors, memory and kernel.
    pub machine: String,
    /// The number of rounds, including those that failed.
    pub rounds: usize,
}

impl Records {
    /// Replaces the record of a row and system, and keeps all others.
    pub fn insert(&mut self, row: &str, system: &str, record: Record) {
        self.0.insert((row.to_owned(), system.to_owned()), record);
    }

    pub(crate) fn get(&self, row: &str, system: &str) -> Option<&Record> {
        self.0.get(&(row.to_owned(), system.to_owned()))
    }

    /// Returns the names of all rows, in alphabetical order.
    pub(crate) fn rows(&self) -> Vec<&str> {
        let mut rows = Vec::from_iter(self.0.keys().map(|(row, _)| row.as_str()));
        rows.dedup();
        rows
    }
}

impl Record {
    pub(crate) fn summary(&self, figure: &str) -> Option<Summary> {
        Summary::of(self.figures.get(figure)?)
    }

    /// Returns the product and its version, given the system's name for readers.
    pub(crate) fn product(&self, name: &str) -> String {
        format!("{} {}", name.split_once(' ').map_or(name, |(product, _)| product), self.version)
    }

    pub(crate) fn failed_rounds(&self) -> usize {
        let succeeded = self.figures.values().map(Vec::len).max().unwrap_or(0);
        self.run.rounds.saturating_sub(succeeded)
    }
}

impl fmt::Display for Records {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEADER}")?;
        for ((row, system), Record { version, run, seconds, figures }) in &self.0 {
            let Run { commit, date, machine, rounds } = run;
            write!(f, "{row}\t{system}\t{version}\t{commit}\t{date}\t{machine}")?;
            write!(f, "\t{rounds}\t{seconds}")?;
            for (name, values) in figures {
                let values = values.iter().map(|value| significant(*value, 4).to_string());
                write!(f, "\t{name}={}", Vec::from_iter(values).join(","))?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

impl FromStr for Records {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut records = Self::default();
        for (line, number) in text.lines().zip(1..).filter(|(line, _)| !line.starts_with('#')) {
            let (row, system, record) = parse_line(line).ok_or_else(|| {
                format!("line {number} does not have the fields of the first line")
            })?;
            records.insert(row, system, record);
        }
        Ok(records)
    }
}

fn parse_line(line: &str) -> Option<(&str, &str, Record)> {
    let fields = Vec::from_iter(line.split('\t'));
    let (&[row, system, version, commit, date, machine, rounds, seconds], rest) =
        fields.split_first_chunk()?;
    let mut figures = BTreeMap::new();
    for figure in rest {
        let (name, values) = figure.split_once('=')?;
        let values = values.split(',').map(|value| value.parse().ok());
        figures.insert(name.to_owned(), values.collect::<Option<_>>()?);
    }
    let run = Run {
        commit: commit.to_owned(),
        date: date.to_owned(),
        machine: machine.to_owned(),
        rounds: rounds.parse().ok()?,
    };
    let record =
        Record { version: version.to_owned(), run, seconds: seconds.parse().ok()?, figures };
    Some((row, system, record))
}

#[cfg(test)]
impl Records {
    /// Parses lines of `ROW SYSTEM COMMIT FIGURE...`, as three rounds of 2 s each.
    pub(crate) fn sample(lines: &[&str]) -> Self {
        let expand = |line: &&str| {
            let mut fields = Vec::from_iter(line.split(' '));
            fields.splice(3..3, ["2026-01-02", "a machine", "3", "2"]);
            fields.insert(2, if fields[1].starts_with("mosaik") { "" } else { "1.0" });
            fields.join("\t") + "\n"
        };
        lines.iter().map(expand).collect::<String>().parse().expect("valid")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_record_replaces_only_that_of_its_row_and_system() {
        let mut records =
            Records::sample(&["a mosaik old x=1", "a etcd old x=2 y=0.25,3", "b mosaik old"]);
        let (_, _, record) =
            parse_line("a\tmosaik\t\tnew\t2026-01-02\ta machine\t3\t2\tz=9.87654").expect("valid");
        records.insert("a", "mosaik", record);
        let expected =
            Records::sample(&["a mosaik new z=9.877", "a etcd old x=2 y=0.25,3", "b mosaik old"]);
        assert_eq!(records.to_string().parse(), Ok(expected));
    }

    #[test]
    fn an_invalid_line_is_reported_with_its_number() {
        for line in ["a\tmosaik", "a\tmosaik\t\tc\td\tm\t3\t2\tx=fast"] {
            let error = format!("{HEADER}\n{line}\n").parse::<Records>().expect_err("invalid");
            assert!(error.starts_with("line 2 "), "{error}");
        }
    }
}
