//! Renders a timeline as a self-contained HTML file. Positions are percentages of the run's length,
//! so zooming only changes the width.

use std::fmt::{self, Display, Formatter};

use mosaik_proto::time::Instant;

use super::{BAR_MS, Entry, Kind, Lane, Timeline};
use crate::{failure::Failure, net::HostId};

/// The height in pixels of the time axis, which also shows global faults.
const AXIS: usize = 44;
/// The height in pixels of one host's lane.
const LANE: usize = 60;

impl Timeline {
    /// The page of this timeline, for a run with this result.
    pub fn to_html(&self, title: &str, result: &Result<impl Display, Failure>) -> String {
        let (class, verdict) = match result {
            Ok(report) => ("well", format!("Went well: {report}")),
            Err(failure) => ("failed", format!("Failed at {:.3} s: {failure}", seconds(self.end))),
        };
        let names =
            self.lanes.keys().map(|host| format!("<div style=\"height:{LANE}px\">{host}</div>"));
        let omitted =
            (self.omitted > 0).then(|| format!("{} further events are left out.", self.omitted));
        format!(
            include_str!("page.html"),
            style = include_str!("page.css"),
            script = include_str!("page.js"),
            title = escaped(title),
            class = class,
            verdict = escaped(&verdict),
            axis = AXIS,
            names = names.collect::<String>(),
            height = AXIS + LANE * self.lanes.len(),
            chart = fmt::from_fn(|f| self.chart(f, result.is_err())),
            rows = fmt::from_fn(|f| self.rows(f)),
            omitted = omitted.unwrap_or_default(),
            tail = self.tail.iter().map(|line| escaped(line) + "\n").collect::<String>(),
        )
    }

    /// Returns the horizontal position of a time, in percent of the chart's width.
    fn x(&self, at: Instant) -> f64 {
        0.5 + 98.0 * seconds(at) / seconds(self.end).max(0.001)
    }

    fn chart(&self, f: &mut Formatter<'_>, failed: bool) -> fmt::Result {
        let steps = (0..18).flat_map(|power| [1, 2, 5].map(|digit| digit * 10_u64.pow(power)));
        let step =
            steps.into_iter().find(|step| self.end.as_millis() / step < 20).unwrap_or(u64::MAX);
        for at in (0..=self.end.as_millis() / step).map(|tick| Instant::from_millis(tick * step)) {
            let (x, time) = (self.x(at), seconds(at));
            writeln!(f, r#"<line class="grid" x1="{x:.3}%" x2="{x:.3}%" y2="100%"/>"#)?;
            writeln!(f, r#"<text x="{x:.3}%" dx="3" y="13">{time} s</text>"#)?;
        }
        for (number, lane) in self.lanes.values().enumerate() {
            self.phases(f, lane, AXIS + number * LANE)?;
        }
        for (number, entry) in
            self.entries.iter().enumerate().filter(|(_, it)| it.kind != Kind::State)
        {
            self.marks(f, number, entry)?;
        }
        if failed {
            let x = self.x(self.end);
            writeln!(f, r#"<line class="failure" x1="{x:.3}%" x2="{x:.3}%" y2="100%"/>"#)?;
        }
        Ok(())
    }

    /// Draws the phases of a host, and its work below them.
    fn phases(&self, f: &mut Formatter<'_>, lane: &Lane, top: usize) -> fmt::Result {
        let ends = lane.phases.iter().skip(1).map(|(at, ..)| *at).chain([self.end]);
        for ((from, phase, text), to) in lane.phases.iter().zip(ends) {
            let (x, width, y) = (self.x(*from), (self.x(to) - self.x(*from)).max(0.0), top + 14);
            let tip = format!("{:.3} to {:.3} s: {}", seconds(*from), seconds(to), escaped(text));
            writeln!(
                f,
                r#"<rect class="{phase:?}" x="{x:.3}%" y="{y}" width="{width:.3}%" height="18"><title>{tip}</title></rect>"#
            )?;
        }
        let most = lane.work.values().copied().max().unwrap_or(0).max(1);
        let width = self.x(Instant::from_millis(BAR_MS)) - self.x(Instant::ZERO);
        for (bar, count) in &lane.work {
            let (x, y) = (self.x(Instant::from_millis(bar * BAR_MS)), top + 40);
            let height = 1.0 + 13.0 * (*count as f64 / most as f64).sqrt();
            writeln!(
                f,
                r#"<rect class="Work" x="{x:.3}%" y="{y}" width="{width:.3}%" height="{height:.0}"><title>{count}</title></rect>"#
            )?;
        }
        Ok(())
    }

    /// Draws an entry in the lanes of its hosts, as a link to its row.
    fn marks(&self, f: &mut Formatter<'_>, number: usize, entry: &Entry) -> fmt::Result {
        let (x, kind) = (self.x(entry.at), entry.kind);
        let lanes = self.lanes.keys().enumerate().filter(|(_, host)| entry.hosts.contains(host));
        let tops = lanes.map(|(number, _)| AXIS + number * LANE);
        let (below, radius) = match kind {
            Kind::Link | Kind::Note => (36, 2.5),
            _ => (8, 4.5),
        };
        let world = entry.hosts.is_empty().then_some(AXIS - 14);
        let tip = format!("{:.3} s: {}", seconds(entry.at), escaped(&entry.text));
        write!(f, r##"<a href="#e{number}"><title>{tip}</title>"##)?;
        for y in tops.map(|top| top + below).chain(world) {
            write!(f, r#"<circle class="{kind:?}" cx="{x:.3}%" cy="{y}" r="{radius}"/>"#)?;
        }
        writeln!(f, "</a>")
    }

    fn rows(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (number, Entry { at, kind, hosts, text }) in self.entries.iter().enumerate() {
            let hosts = hosts.iter().map(HostId::to_string).collect::<Vec<_>>().join(" ");
            let (x, time, text) = (self.x(*at), seconds(*at), escaped(text));
            writeln!(
                f,
                r#"<tr id="e{number}" data-x="{x:.3}%"><td>{time:.3} <td><i class="{kind:?}"></i>{kind:?} <td>{hosts} <td>{text}"#
            )?;
        }
        Ok(())
    }
}

fn seconds(at: Instant) -> f64 {
    at.since(Instant::ZERO).as_micros() as f64 / 1e6
}

/// Escapes text for use as HTML element content.
fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
