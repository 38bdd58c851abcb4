//! The chart: mosaik's lead over the best other system, in every line of the [`SECTIONS`].
//!
//! No line or system is left out, so the chart has every loss of those tables.

use crate::{
    comparison::Comparison,
    layout::{SECTIONS, Section},
    records::Records,
    statistics::number,
};

const WIDTH: usize = 800;
const MARGIN: usize = 20;
const LINE_HEIGHT: usize = 20;
/// The space above the heading of a section, and above the notes.
const GAP: usize = 10;
/// The right edges of the two columns of figures, and the left edge of the other system's name.
const OURS_RIGHT: usize = 320;
const THEIRS_RIGHT: usize = 390;
const NAME_LEFT: usize = 398;
/// The space of the bars, without their labels.
const BARS_LEFT: f64 = 530.0;
const BARS_WIDTH: f64 = 205.0;

const OMISSIONS: &str = "Hosts are network namespaces on one machine. \
    The page has further benchmarks, such as tail latency, and lists their losses.";

/// The opaque background keeps the text legible if the page ignores the colour scheme.
const STYLE: &str = "  <style>
    text { font-family: Helvetica, Arial, sans-serif; font-size: 13px; fill: #1f2328 }
    .name { font-weight: bold }
    .note { font-size: 12px; fill: #57606a }
    .right { text-anchor: end }
    path { stroke: #6e7781 }
    .page { fill: #ffffff; stroke: #d0d7de }
    .ahead { fill: #54aeff }
    .behind { fill: #fb8f44 }
    @media (prefers-color-scheme: dark) {
      text { fill: #e6edf3 }
      .note { fill: #9da7b3 }
      path { stroke: #8b949e }
      .page { fill: #0d1117; stroke: #30363d }
      .ahead { fill: #388bfd }
      .behind { fill: #db6d28 }
    }
  </style>
";

/// Returns the SVG file, or `None` if there is nothing to compare.
pub(crate) fn draw(records: &Records) -> Option<String> {
    let sections = SECTIONS.map(|section| {
        let compare = |line: &_| Comparison::with_best(records, section, *line);
        (section, Vec::from_iter(section.lines.iter().filter_map(compare)))
    });
    let all = Vec::from_iter(sections.iter().flat_map(|(_, comparisons)| comparisons));
    if all.is_empty() {
        return None;
    }
    let scale = Scale::new(&all);
    let mut lines = Lines { svg: String::new(), top: MARGIN - GAP };
    for (section, comparisons) in sections.iter().filter(|(_, found)| !found.is_empty()) {
        lines.top += GAP;
        lines.add(&heading(*section, scale));
        lines.add(&text(MARGIN, "note", section.setup));
        for comparison in comparisons {
            lines.add(&row(comparison, scale));
        }
    }
    lines.top += GAP;
    for note in notes(&all) {
        lines.add(&text(MARGIN, "note", &note));
    }
    let height = lines.top + GAP;
    Some(format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" \
         viewBox=\"0 0 {WIDTH} {height}\" role=\"img\">\n  \
         <title>mosaik beside the best other system in each benchmark</title>\n{STYLE}  \
         <rect x=\"0.5\" y=\"0.5\" width=\"{}\" height=\"{}\" rx=\"8\" class=\"page\"/>\n{}</svg>\n",
        WIDTH - 1,
        height - 1,
        lines.svg,
    ))
}

fn heading(section: Section, scale: Scale) -> String {
    text(MARGIN, "name", section.title)
        + &text(OURS_RIGHT, "note right", "mosaik")
        + &text(NAME_LEFT - 42, "note", "best other system")
        + &text(scale.x(1.0) as usize - 11, "note", "lead")
}

/// Draws both medians, and a bar from a lead of 1 to mosaik's lead.
fn row(comparison: &Comparison<'_>, scale: Scale) -> String {
    let Comparison { line, ours, theirs } = comparison;
    let lead = comparison.lead();
    let level = scale.x(1.0);
    let end = scale.x(lead);
    let (class, label_x, label_class) =
        if lead < 1.0 { ("behind", end - 5.0, "note right") } else { ("ahead", end + 5.0, "note") };
    text(MARGIN, "label", line.label)
        + &text(OURS_RIGHT, "right", &number(ours.summary.median))
        + &text(THEIRS_RIGHT, "right", &number(theirs.summary.median))
        + &text(NAME_LEFT, "note", theirs.name)
        + &format!(
            "    <rect x=\"{:.1}\" y=\"3\" width=\"{:.1}\" height=\"14\" class=\"{class}\"/>\n    \
             <path d=\"M{level:.1} 0 v{LINE_HEIGHT}\"/>\n",
            level.min(end),
            (end - level).abs(),
        )
        + &text(label_x as usize, label_class, &format!("{lead:.2}×"))
}

/// Returns the legend, and each commit, version and machine once.
fn notes(all: &[&Comparison<'_>]) -> Vec<String> {
    let mut legend = "Figures are medians. Bars show the factor by which mosaik is better, on a logarithmic scale.".to_owned();
    if all.iter().any(|comparison| comparison.lead() < 1.0) {
        legend += " Orange: mosaik is behind.";
    }
    let commits = all.iter().map(|it| format!("mosaik {}", it.ours.record.run.commit));
    let products = all.iter().map(|it| it.theirs.record.product(it.theirs.name));
    let sides = all.iter().flat_map(|it| [&it.ours, &it.theirs]);
    let machines = distinct(sides.map(|side| format!("{}.", side.record.run.machine)));
    let versions = distinct(commits.chain(products)).join(", ") + ".";
    [legend, OMISSIONS.to_owned(), versions].into_iter().chain(machines).collect()
}

fn distinct(texts: impl Iterator<Item = String>) -> Vec<String> {
    let mut found = Vec::new();
    for text in texts {
        if !found.contains(&text) {
            found.push(text);
        }
    }
    found
}

fn text(x: usize, class: &str, content: &str) -> String {
    let content = content.replace('&', "&amp;").replace('<', "&lt;");
    format!("    <text x=\"{x}\" y=\"14\" class=\"{class}\">{content}</text>\n")
}

/// The lines of the chart so far, and the position of the next one.
struct Lines {
    svg: String,
    top: usize,
}

impl Lines {
    fn add(&mut self, elements: &str) {
        self.svg += &format!("  <g transform=\"translate(0 {})\">\n{elements}  </g>\n", self.top);
        self.top += LINE_HEIGHT;
    }
}

/// A logarithmic scale of leads, on which half and twice the rate have bars of equal length.
#[derive(Clone, Copy)]
struct Scale {
    lowest: f64,
    highest: f64,
}

impl Scale {
    /// Spans all leads, and at least those from 1 to 2.
    fn new(all: &[&Comparison<'_>]) -> Self {
        let leads = all.iter().map(|comparison| comparison.lead());
        Self { lowest: leads.clone().fold(1.0, f64::min), highest: leads.fold(2.0, f64::max) }
    }

    fn x(self, lead: f64) -> f64 {
        BARS_LEFT + (lead / self.lowest).log(self.highest / self.lowest) * BARS_WIDTH
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_has_a_bar_against_the_best_of_all_systems() {
        let records = Records::sample(&[
            "lan/pubsub/1KiB/1:1 mosaik abc =40",
            "lan/pubsub/1KiB/1:1 nats abc =10",
            "lan/pubsub/1KiB/1:1 zenoh abc =20",
            "lan/pubsub/1KiB/1:1 mosaik-udp abc =10",
            "lan/pubsub/1KiB/1:1 quinn abc =8",
            "lan/roundtrip mosaik abc p50=50",
            "lan/roundtrip zenoh-tls abc p50=100",
        ]);
        let svg = draw(&records).expect("has comparisons");
        for (part, count) in [
            ("x=\"632.5\" y=\"3\" width=\"102.5\" height=\"14\" class=\"ahead\"", 2),
            ("x=\"530.0\" y=\"3\" width=\"102.5\" height=\"14\" class=\"behind\"", 1),
            ("Orange", 1),
            ("mosaik's TCP is off", 1),
            (">mosaik abc, zenoh 1.0.<", 1),
            ("abc", 1),
        ] {
            assert_eq!(svg.matches(part).count(), count, "{part} in {svg}");
        }
    }

    #[test]
    fn absent_marks_and_sections_are_not_mentioned() {
        let records =
            Records::sample(&["lan/durable/jobs/1 mosaik c =3", "lan/durable/jobs/1 nats c =2"]);
        let svg = draw(&records).expect("has a comparison");
        assert!(!svg.contains("Orange") && !svg.contains("Messaging"), "{svg}");
        assert!(draw(&Records::default()).is_none());
    }
}
