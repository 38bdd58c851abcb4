//! The table of costs, and the ranking of its gaps.

use std::fmt;

use crate::{
    paths::{Costs, Measurement},
    scene::Case,
};

pub(crate) const HEADER: &str = "\
| µs at N and at 10 N | N | Rust | JSON client | HTTP | CLI |
|---|--:|--:|--:|--:|--:|";
const PATHS: [&str; 4] = ["Rust", "JSON client", "HTTP", "CLI"];
/// The gaps that are printed.
const GAPS: usize = 15;

pub(crate) struct Row {
    pub(crate) case: Case,
    pub(crate) usual: Measurement,
    pub(crate) tenfold: Measurement,
}

impl Row {
    /// Returns the largest gap of the row, and what it is. `floors` has the cost of each path's
    /// cheapest request.
    fn gap(&self, floors: &Costs) -> Option<(f64, String)> {
        let usual = &self.usual.costs;
        let tenfold = &self.tenfold.costs;
        let growth = (0..PATHS.len()).filter_map(|path| {
            let factor = tenfold[path]? / usual[path].filter(|cost| *cost > 0.0)?;
            Some((factor, format!("at ten times the size, through {}", PATHS[path])))
        });
        let overhead = (1..PATHS.len()).filter_map(|path| {
            let least = tenfold[0]? + floors[path]? * self.tenfold.requests + self.tenfold.parsing;
            Some((tenfold[path]? / least, format!("through {}", PATHS[path])))
        });
        growth.chain(overhead).max_by(|a, b| a.0.total_cmp(&b.0))
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "| {} | {} |", self.case.name, self.case.size)?;
        for costs in self.usual.costs.iter().zip(self.tenfold.costs) {
            match costs {
                (Some(usual), Some(tenfold)) => {
                    let digits = if *usual < 10.0 { 2 } else { 0 };
                    write!(f, " {usual:.digits$}; {tenfold:.digits$} |")?;
                }
                _ => write!(f, " |")?,
            }
        }
        Ok(())
    }
}

pub(crate) fn print_gaps(rows: &[Row]) {
    let floors = std::array::from_fn(|path| {
        let per_request = |row: &Row| Some(row.usual.costs[path]? / row.usual.requests);
        rows.iter().filter_map(per_request).min_by(f64::total_cmp)
    });
    let mut gaps = Vec::from_iter(rows.iter().filter_map(|row| Some((row.gap(&floors)?, row))));
    gaps.sort_by(|((a, _), _), ((b, _), _)| b.total_cmp(a));
    println!("\n| gap | operation | where |\n|--:|---|---|");
    for ((factor, place), row) in gaps.iter().take(GAPS) {
        println!("| {factor:.1}× | {} | {place} |", row.case.name);
    }
}
