//! Medians, and the `RESULT` lines that scripts read.

use std::time::Duration;

/// Prints a measurement of mosaik.
pub fn result(name: &str, ours: f64, unit: &str) {
    println!("RESULT name={name} ours={} unit={unit}", number(ours));
}

/// Prints a measurement of mosaik, the same measurement of `peer`, and their ratio.
pub fn comparison(name: &str, ours: f64, peer: &str, theirs: f64, unit: &str) {
    let ratio = if theirs > 0.0 { format!("{:.3}", ours / theirs) } else { "n/a".to_owned() };
    let (ours, theirs) = (number(ours), number(theirs));
    println!(
        "RESULT name={name} ours={ours} peer={peer} theirs={theirs} ratio={ratio} unit={unit}"
    );
}

/// Returns the median; the upper one of an even number of values.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Returns a percentile of `latencies` in microseconds, or 0 if there are none.
pub fn percentile(latencies: &mut [Duration], percent: usize) -> f64 {
    latencies.sort_unstable();
    latencies.get(latencies.len() * percent / 100).map_or(0.0, |time| time.as_secs_f64() * 1e6)
}

/// Formats a value with a precision that suits its size.
fn number(value: f64) -> String {
    let digits = match value {
        1_000.0.. => 0,
        10.0.. => 1,
        _ => 3,
    };
    format!("{value:.digits$}")
}
