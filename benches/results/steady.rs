//! The conditions under which a row of steady writes may be published.
//!
//! The slowest writes are those during a snapshot, so the tail of a run without one is far too low.

use crate::{
    layout::{MOSAIK, PEERS},
    records::{Record, Records},
};

/// The share by which the phases of two systems may differ in length. The rounds of a run have equal
/// lengths, but a failed round moves their median.
const LENGTH_TOLERANCE: f64 = 0.1;

/// Fails with a line for each steady row that must not be published.
pub(crate) fn check(records: &Records) -> Result<(), String> {
    let mut faults = Vec::new();
    for row in records.rows().into_iter().filter(|row| row.contains("/steady")) {
        let Some(ours) = records.get(row, MOSAIK).filter(|ours| has_latencies(ours)) else {
            continue;
        };
        if !spans_snapshots(ours) {
            faults.push(format!(
                "`{row}` spans no snapshot in at least one round, so it omits the slowest writes; \
                 measure it again, or delete its lines"
            ));
        }
        for (system, _) in PEERS {
            if let Some(theirs) = records.get(row, system).filter(|theirs| has_latencies(theirs))
                && (theirs.seconds / ours.seconds - 1.0).abs() > LENGTH_TOLERANCE
            {
                faults.push(format!(
                    "`{row}` lasted {} s on mosaik and {} s on {system}; measure both in one run",
                    ours.seconds, theirs.seconds
                ));
            }
        }
    }
    if faults.is_empty() { Ok(()) } else { Err(faults.join("\n")) }
}

/// False if all rounds failed, which the table shows as such.
fn has_latencies(record: &Record) -> bool {
    !record.figures.is_empty()
}

fn spans_snapshots(record: &Record) -> bool {
    record.summary("snapshots").is_some_and(|snapshots| snapshots.min >= 1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_row_needs_a_snapshot_in_every_round() {
        for figures in ["p99=9 snapshots=0", "p99=9,9,9 snapshots=2,0,1", "p99=9"] {
            let line = format!("lan/tail/8KiB/steady@2000 mosaik c {figures}");
            let error = check(&Records::sample(&[&line])).expect_err(figures);
            assert!(error.starts_with("`lan/tail/8KiB/steady@2000` spans no snapshot"), "{error}");
        }
    }

    #[test]
    fn other_phases_other_systems_and_failed_rows_need_no_snapshot() {
        let records = Records::sample(&[
            "lan/tail/8KiB/steady mosaik c p99=9,9,9 snapshots=1,2,1",
            "lan/tail/8KiB/steady etcd c p99=9,9,9",
            "lan/tail/8KiB/join mosaik c p99=9 snapshots=0",
            "lan/tail/256B/steady mosaik c",
        ]);
        assert_eq!(check(&records), Ok(()));
    }

    #[test]
    fn the_other_system_has_to_run_for_as_long() {
        let records = |seconds: u32| {
            let row = "lan/tail/256B/steady";
            let ours = format!("{row}\tmosaik\t\tc\td\tm\t1\t150\tp99=9\tsnapshots=1");
            let theirs = format!("{row}\tetcd\t1.0\tc\td\tm\t1\t{seconds}\tp99=9");
            format!("{ours}\n{theirs}").parse::<Records>().expect("valid")
        };
        assert_eq!(check(&records(145)), Ok(()));
        let error = check(&records(40)).expect_err("too short");
        assert!(error.contains("150 s on mosaik and 40 s on etcd"), "{error}");
    }
}
