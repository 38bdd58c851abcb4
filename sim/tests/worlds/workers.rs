//! Consumer groups: the jobs of crashed workers are redelivered to other workers.

use std::time::Duration;

use mosaik_proto::limits;
use mosaik_sim::{Failure, level2::Workers};
use mosaik_testkit::{seeds, size};

/// STR-29, STR-31: one of 200 workers is killed each second. All jobs are acknowledged, and only
/// those of killed workers and returned jobs are redelivered.
#[test]
#[ignore = "long: `cargo xtask long simulations` runs it"]
fn str_31_two_hundred_workers_of_whom_one_dies_each_second() -> Result<(), Failure> {
    let kills = size::pick(8, 60);
    let run = Workers {
        workers: 200,
        faults: Duration::from_secs(kills),
        every: Duration::from_millis(2),
        work: Duration::from_millis(100),
        kills: Some(Duration::from_secs(1)),
        ..Workers::new(31)
    };
    let report = run.run()?;
    println!("{report}");
    assert!(report.killed == kills && report.jobs > kills * 300, "{report}");
    let given_back = report.jobs / 30;
    let had = report.killed * limits::WORKER_JOBS;
    assert!((1..=had + given_back).contains(&report.repeated), "{report}");
    assert!(report.twice <= had, "{report}");
    Ok(())
}

/// STR-29, STR-31, STR-32: whatever happens to links, loops and workers, all jobs are confirmed in the end.
#[test]
fn str_31_jobs_survive_faults() -> Result<(), Failure> {
    for seed in seeds::sweep(0..10, 200) {
        let report = Workers::new(seed).run()?;
        assert!(report.jobs > 100 && report.repeated > 0, "seed {seed}: {report}");
    }
    Ok(())
}

/// STR-32: no job is given up while all workers are down.
#[test]
fn str_32_jobs_survive_an_outage_of_all_workers() -> Result<(), Failure> {
    let report = Workers::with_outage(1).run()?;
    assert!(report.killed == 2 && report.repeated > 0, "{report}");
    Ok(())
}

/// STR-35 to STR-40: under the same faults a worker hangs, and jobs fail, kill their worker or do not decode. Exactly the bad
/// jobs become dead letters.
#[test]
fn str_39_only_bad_jobs_become_dead_letters() -> Result<(), Failure> {
    for seed in seeds::sweep(0..10, 200) {
        let run = Workers { bad_jobs: true, ..Workers::new(seed) };
        let report = run.run()?;
        assert!(report.jobs > 100 && report.dead >= 3, "seed {seed}: {report}");
    }
    Ok(())
}
