//! `cargo xtask long`: the checks that are too slow for CI.

mod benchmarks;
mod budget;
mod deploy;
mod full_size;
mod fuzz;
mod instructions;
mod options;
mod sweeps;

use std::{path::Path, process::ExitCode};

use self::{budget::Budget, options::Options};
use crate::{
    compile, finding::Finding, loom, mutants, nostd, package, platforms, released, stress,
    summary::Summary,
};

/// A part of the long run.
#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    check: Check,
}

/// How a part uses the time budget.
#[derive(Debug)]
enum Check {
    /// Runs to its end once it has started.
    Whole(fn(&Path) -> Vec<Finding>),
    /// Has a fixed list of steps, and consults the budget before each.
    Steps(fn(&Run<'_>) -> Vec<Finding>),
    /// Searches until its share of the remaining time ends.
    Search(fn(&Run<'_>) -> Vec<Finding>),
}

/// The arguments of a part.
#[derive(Debug)]
struct Run<'a> {
    root: &'a Path,
    first_seed: u32,
    budget: Budget,
}

/// All parts, in the order in which they run. The searches are last, to use the time that is left.
pub(crate) const PARTS: [Part; 18] = [
    Part {
        name: "simulations",
        about: "the simulation tests at full size, on fresh seeds",
        check: Check::Steps(full_size::simulations),
    },
    Part {
        name: "tests",
        about: "the ordinary tests at full size, with fresh seeds for random faults",
        check: Check::Steps(full_size::tests),
    },
    Part {
        name: "stress",
        about: "millions of items and calls, outages and hostile load over real sockets",
        check: Check::Whole(stress::stress),
    },
    Part {
        name: "mutants",
        about: "inject known bugs, and check that the tests detect each",
        check: Check::Whole(mutants::mutants),
    },
    Part {
        name: "loom",
        about: "model-check the driver's synchronization primitives",
        check: Check::Whole(loom::loom),
    },
    Part {
        name: "old-releases",
        about: "the nodes and programs of the releases before the latest",
        check: Check::Whole(released::old_releases),
    },
    Part {
        name: "release-tests",
        about: "the latest release's own tests against the current crates",
        check: Check::Whole(released::release_tests),
    },
    Part {
        name: "nostd",
        about: "build the protocol cores alone, and for targets without `std`",
        check: Check::Whole(nostd::nostd),
    },
    Part {
        name: "smol-only",
        about: "run clippy on the library without tokio",
        check: Check::Whole(compile::smol_only),
    },
    Part {
        name: "platforms",
        about: "type-check all targets for macOS and Windows",
        check: Check::Whole(platforms::type_check),
    },
    Part {
        name: "wine",
        about: "run the Windows CLI under Wine, beside a Linux member",
        check: Check::Whole(platforms::wine),
    },
    Part {
        name: "arm64",
        about: "run the arm64 CLI under QEMU, beside an x86-64 member",
        check: Check::Whole(platforms::arm64),
    },
    Part {
        name: "package",
        about: "type-check every package from its archive, with the lowest direct dependencies",
        check: Check::Whole(package::package),
    },
    Part {
        name: "deploy",
        about: "the manual's procedures under load, on Kubernetes and systemd",
        check: Check::Steps(deploy::check),
    },
    Part {
        name: "benchmarks",
        about: "build the benchmarks against other systems, and run `idle` briefly",
        check: Check::Steps(benchmarks::check),
    },
    Part {
        name: "instructions",
        about: "compare the cores' instruction counts with the recorded ones; REWRITE=1 records them",
        check: Check::Whole(instructions::check),
    },
    Part {
        name: "fuzz",
        about: "run each fuzz target from its corpus",
        check: Check::Search(fuzz::fuzz),
    },
    Part {
        name: "sweeps",
        about: "every scenario of the simulator on fresh seeds",
        check: Check::Search(sweeps::sweeps),
    },
];

/// Runs the parts that the arguments select, even if one fails. Fails if the arguments are invalid.
pub(crate) fn long(root: &Path, arguments: &[&str]) -> Result<ExitCode, String> {
    let Options { parts, time, first_seed } = Options::parse(arguments)?;
    let total = Budget::new(time);
    let seed_note = format!("The first seed is {first_seed}; `--seed {first_seed}` repeats it.");
    println!("{seed_note}");
    let mut summary = Summary::default();
    for (position, part) in parts.iter().enumerate() {
        if total.is_spent() {
            summary.not_run(part.name);
            continue;
        }
        let sharers = match part.check {
            Check::Search(_) => parts.len() - position,
            Check::Whole(_) | Check::Steps(_) => 1,
        };
        let run = Run { root, first_seed, budget: total.share(sharers) };
        summary.run(part.name, || match part.check {
            Check::Whole(check) => check(root),
            Check::Steps(check) | Check::Search(check) => check(&run),
        });
        let skipped = run.budget.skipped();
        if skipped > 0 {
            summary.not_run(&format!("{skipped} steps of {}", part.name));
        }
    }
    println!("{seed_note}");
    Ok(summary.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn searches_come_last() {
        assert!(PARTS.is_sorted_by_key(|part| matches!(part.check, Check::Search(_))));
    }

    #[test]
    fn a_run_without_time_does_not_pass() {
        assert_eq!(long(Path::new("."), &["--minutes", "0"]), Ok(ExitCode::from(3)));
    }
}
