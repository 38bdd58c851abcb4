//! A figure of mosaik beside the best figure of the other systems.

use crate::{
    layout::{Line, PEERS},
    records::{Record, Records},
    statistics::Summary,
};

pub(crate) struct Comparison<'a> {
    pub(crate) line: Line,
    pub(crate) ours: Side<'a>,
    pub(crate) theirs: Side<'a>,
}

/// The figure of one system.
pub(crate) struct Side<'a> {
    pub(crate) name: &'static str,
    pub(crate) record: &'a Record,
    pub(crate) summary: Summary,
}

impl<'a> Comparison<'a> {
    /// Returns `None` unless mosaik and at least one other system have the figure.
    pub(crate) fn new(records: &'a Records, line: Line) -> Option<Self> {
        let side = |system, name| {
            let record = records.get(line.row, system)?;
            Some(Side { name, record, summary: record.summary(line.figure)? })
        };
        let against = |(system, name)| {
            Some(Self { line, ours: side(line.ours, "mosaik")?, theirs: side(system, name)? })
        };
        PEERS.into_iter().filter_map(against).min_by(|a, b| a.lead().total_cmp(&b.lead()))
    }

    /// Returns the factor by which mosaik's median is better. It is below 1 if mosaik is behind.
    pub(crate) fn lead(&self) -> f64 {
        let ratio = self.ours.summary.median / self.theirs.summary.median;
        if self.line.more_is_better { ratio } else { ratio.recip() }
    }
}
