//! Functions under faults, with the real loop and handles.

use mosaik_sim::{
    Failure,
    level2::{CallCut, Functions},
    scenario::cuts::Kind,
};
use mosaik_testkit::{seeds, size};

use crate::support::run_twice;

/// INV-FUN-1, FUN-06: each call completes once, keyed calls run at most once, and calls reported as
/// not run did not run. Runs are deterministic.
#[test]
#[ignore = "long: `cargo xtask long simulations` runs it"]
fn fun_06_some_seeds() -> Result<(), Failure> {
    for seed in seeds::sweep(1..5, 100) {
        let report = run_twice(seed, || Functions::new(seed).run())?;
        assert!(report.calls.answered > 200, "seed {seed}: {report}");
    }
    Ok(())
}

/// FUN-06: a handler that restarts with its clock set back reuses its previous incarnation, but has
/// lost its deduplication cache.
#[test]
fn fun_06_a_handler_whose_clock_went_back() -> Result<(), Failure> {
    Functions::new(527).run().map(drop)
}

/// FUN-04, FUN-06: interrupted after any message, an idempotent call goes to another handler or, with a key, back to the one that had it.
#[test]
fn fun_06_a_cut_after_every_message() {
    // Each interruption needs its own simulation.
    let step = size::pick(9, 1);
    for kind in Kind::ALL {
        for (of_handler, keyed) in [(true, true), (true, false), (false, true), (false, false)] {
            let mut message = 1;
            loop {
                let cut = CallCut { seed: 1, kind, message, of_handler, keyed };
                if !cut.run().unwrap_or_else(|failure| panic!("{cut:?}: {failure}")) {
                    break;
                }
                message += step;
            }
            assert!(message > 3, "{kind:?}: only {message} messages");
        }
    }
}
