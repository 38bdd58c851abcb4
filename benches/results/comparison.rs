//! A figure of mosaik beside that of another system.

use crate::{
    layout::{Line, Peer, Section, all_peers},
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
    /// Returns `None` unless both systems have the figure.
    pub(crate) fn new(records: &'a Records, line: Line, ours: &str, peer: Peer) -> Option<Self> {
        let side = |system, name| {
            let record = records.get(line.row, system)?;
            Some(Side { name, record, summary: record.summary(line.figure)? })
        };
        Some(Self { line, ours: side(ours, "mosaik")?, theirs: side(peer.0, peer.1)? })
    }

    /// Compares mosaik, in the setup of a section, with each other system that has the figure.
    pub(crate) fn with_each(
        records: &'a Records,
        section: Section,
        line: Line,
    ) -> impl Iterator<Item = Self> {
        all_peers().filter_map(move |peer| Self::new(records, line, section.ours, peer))
    }

    /// Returns the least favourable of [`Self::with_each`].
    pub(crate) fn with_best(records: &'a Records, section: Section, line: Line) -> Option<Self> {
        Self::with_each(records, section, line).min_by(|a, b| a.lead().total_cmp(&b.lead()))
    }

    /// Returns the factor by which mosaik's median is better. It is below 1 if mosaik is behind.
    pub(crate) fn lead(&self) -> f64 {
        let ratio = self.ours.summary.median / self.theirs.summary.median;
        if self.line.more_is_better { ratio } else { ratio.recip() }
    }
}
