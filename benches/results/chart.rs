//! The chart: pairs of bars for the main figures, and for the one in which mosaik is furthest behind.

use crate::{
    comparison::{Comparison, Side},
    layout::{DURABLE, MESSAGING, TAIL},
    records::{Records, Run},
    statistics::{Summary, number},
};

const WIDTH: usize = 800;
const MARGIN: usize = 20;
const COLUMNS: usize = 2;
const PANEL_WIDTH: usize = 390;
const PANEL_HEIGHT: usize = 100;
/// The offset of the bars in a panel, and the length of their scale.
const BARS_LEFT: f64 = 160.0;
const BARS_WIDTH: f64 = 150.0;
/// The scale ends at this multiple of the larger median at most, so that one slow round does not
/// flatten both bars.
const SCALE_PER_MEDIAN: f64 = 1.5;
const LINE_HEIGHT: usize = 18;

/// The opaque background keeps the text legible if the page ignores the colour scheme.
const STYLE: &str = "  <style>
    text { font-family: Helvetica, Arial, sans-serif; font-size: 13px; fill: #1f2328 }
    .name { font-weight: bold }
    .note { font-size: 12px; fill: #57606a }
    .right { text-anchor: end }
    rect { fill: #eaeef2; stroke: #6e7781 }
    path { fill: none; stroke: #1f2328; stroke-width: 1.5 }
    .page { fill: #ffffff; stroke: #d0d7de }
    .ours { fill: #b6e3ff; stroke: #0969da }
    @media (prefers-color-scheme: dark) {
      text { fill: #e6edf3 }
      .note { fill: #9da7b3 }
      rect { fill: #30363d; stroke: #8b949e }
      path { stroke: #e6edf3 }
      .page { fill: #0d1117; stroke: #30363d }
      .ours { fill: #1158c7; stroke: #58a6ff }
    }
  </style>
";

/// Returns the SVG file, or `None` if there is nothing to compare.
pub(crate) fn draw(records: &Records) -> Option<String> {
    let shown = select(records);
    if shown.is_empty() {
        return None;
    }
    let notes = notes(&shown);
    let notes_top = MARGIN + shown.len().div_ceil(COLUMNS) * PANEL_HEIGHT + 8;
    let height = notes_top + notes.len() * LINE_HEIGHT;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" \
         viewBox=\"0 0 {WIDTH} {height}\" role=\"img\">\n  \
         <title>mosaik beside the best other system in each benchmark</title>\n{STYLE}  \
         <rect x=\"0.5\" y=\"0.5\" width=\"{}\" height=\"{}\" rx=\"8\" class=\"page\"/>\n",
        WIDTH - 1,
        height - 1,
    );
    for (index, comparison) in shown.iter().enumerate() {
        let left = MARGIN + index % COLUMNS * PANEL_WIDTH;
        let top = MARGIN + index / COLUMNS * PANEL_HEIGHT;
        svg += &format!("  <g transform=\"translate({left} {top})\">\n");
        svg += &panel(comparison);
        svg += "  </g>\n";
    }
    for (index, note) in notes.iter().enumerate() {
        let y = notes_top + index * LINE_HEIGHT;
        svg +=
            &format!("  <text x=\"{MARGIN}\" y=\"{y}\" class=\"note\">{}</text>\n", escape(note));
    }
    Some(svg + "</svg>\n")
}

fn select(records: &Records) -> Vec<Comparison<'_>> {
    let lines = MESSAGING.into_iter().chain(DURABLE).chain(TAIL);
    let all = lines.filter_map(|line| Comparison::new(records, line));
    let (mut shown, others): (Vec<_>, Vec<_>) = all.partition(|found| found.line.charted);
    let lost = others.into_iter().filter(|other| other.lead() < 1.0);
    shown.extend(lost.min_by(|a, b| a.lead().total_cmp(&b.lead())));
    shown
}

fn panel(comparison: &Comparison<'_>) -> String {
    let Comparison { line, ours, theirs } = comparison;
    let better = if line.more_is_better { "more" } else { "less" };
    let verdict = if comparison.lead() < 1.0 { "; mosaik is behind" } else { "" };
    let Run { commit, rounds, .. } = &ours.record.run;
    let plural = if *rounds == 1 { "" } else { "s" };
    let note = format!("{better} is better{verdict}; {rounds} round{plural} at {commit}");
    let highest_round = ours.summary.max.max(theirs.summary.max);
    let larger_median = ours.summary.median.max(theirs.summary.median);
    let scale_end = highest_round.min(larger_median * SCALE_PER_MEDIAN);
    let mut svg = format!("    <text y=\"12\" class=\"name\">{}</text>\n", escape(line.label));
    svg += &format!("    <text y=\"28\" class=\"note\">{}</text>\n", escape(&note));
    svg + &bar(ours, "ours", 36, scale_end) + &bar(theirs, "theirs", 60, scale_end)
}

/// Draws a system's name, its median as a number and a bar, and its range.
fn bar(side: &Side<'_>, class: &str, top: usize, scale_end: f64) -> String {
    let name = escape(format!("{} {}", side.name, side.record.version).trim_end());
    let median = number(side.summary.median);
    let width = side.summary.median / scale_end * BARS_WIDTH;
    let baseline = top + 15;
    format!(
        "    <text y=\"{baseline}\">{name}</text>\n    \
         <text x=\"{}\" y=\"{baseline}\" class=\"right\">{median}</text>\n    \
         <rect x=\"{BARS_LEFT}\" y=\"{top}\" width=\"{width:.1}\" height=\"20\" class=\"{class}\"/>\n{}",
        BARS_LEFT - 8.0,
        range(side.summary, top, scale_end),
    )
}

/// Draws a line from the lowest round to the highest, and the value of the highest. The line ends
/// in an arrow if that value is beyond the scale.
fn range(summary: Summary, top: usize, scale_end: f64) -> String {
    if summary.min >= summary.max {
        return String::new();
    }
    let from = BARS_LEFT + summary.min / scale_end * BARS_WIDTH;
    let to = BARS_LEFT + summary.max.min(scale_end) / scale_end * BARS_WIDTH;
    let end = if summary.max > scale_end { "m-6 -5 l6 5 l-6 5" } else { "m0 -5 v10" };
    format!(
        "    <path d=\"M{from:.1} {} v10 m0 -5 H{to:.1} {end}\"/>\n    \
         <text x=\"{:.1}\" y=\"{}\" class=\"note\">to {}</text>\n",
        top + 5,
        to + 5.0,
        top + 14,
        number(summary.max),
    )
}

/// Returns the legend, and the machines from which the figures are.
fn notes(shown: &[Comparison<'_>]) -> Vec<String> {
    let legend = "Bars are medians, and lines span all rounds; an arrow leaves the scale. \
                  Each pair has its own scale, from zero.";
    let load =
        "Steady writes are 1,000 a second, and span a snapshot. Each panel names its commit.";
    let mut notes = vec![legend.to_owned(), load.to_owned()];
    let sides = shown.iter().flat_map(|comparison| [&comparison.ours, &comparison.theirs]);
    for note in sides.map(|side| format!("{}.", side.record.run.machine)) {
        if !notes.contains(&note) {
            notes.push(note);
        }
    }
    notes
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_loss_is_added_to_the_main_figures() {
        let records = Records::sample(&[
            "lan/pubsub/1KiB/1:1 mosaik c =3",
            "lan/pubsub/1KiB/1:1 zenoh c =2",
            "lan/pubsub/32B/1:1 mosaik c =9",
            "lan/pubsub/32B/1:1 zenoh c =10",
            "lan/tail/jobs/steady mosaik c p99=4 p99.9=5",
            "lan/tail/jobs/steady nats c p99=2 p99.9=50",
        ]);
        let labels = Vec::from_iter(select(&records).iter().map(|found| found.line.label));
        assert_eq!(labels, ["items of 1 KiB per second", "p99 of 1,000 jobs a second, ms"]);
        assert!(draw(&Records::default()).is_none());
    }

    #[test]
    fn bars_and_ranges_share_a_scale_that_ends_at_the_highest_round() {
        let records = Records::sample(&[
            "lan/pubsub/1KiB/1:1 mosaik c =50,100,150",
            "lan/pubsub/1KiB/1:1 zenoh c =10,20,30",
        ]);
        let svg = draw(&records).expect("has a comparison");
        for part in ["width=\"100.0\"", "M210.0 41 v10 m0 -5 H310.0 m0", "width=\"20.0\""] {
            assert!(svg.contains(part), "{part} is not in {svg}");
        }
    }

    #[test]
    fn an_outlier_is_labelled_and_does_not_shorten_the_bars() {
        let records = Records::sample(&[
            "lan/tail/8KiB/steady mosaik abc p99=10,20,900",
            "lan/tail/8KiB/steady etcd abc p99=90,100,110",
        ]);
        let svg = draw(&records).expect("has a comparison");
        for part in ["width=\"100.0\"", "H310.0 m-6", ">to 900<", "3 rounds at abc<"] {
            assert!(svg.contains(part), "{part} is not in {svg}");
        }
    }
}
