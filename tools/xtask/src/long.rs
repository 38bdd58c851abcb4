//! `cargo xtask long`: the checks that are too slow for CI.

mod benchmarks;
mod budget;
mod deploy;
mod dht;
mod full_size;
mod fuzz;
mod instructions;
mod known_seeds;
mod options;
mod record;
mod run;
mod seeds;
mod sweeps;

use std::{path::Path, process::ExitCode};

use self::{budget::Budget, options::Options, record::WHOLE, run::Run};
use crate::{
    compile, finding::Finding, loom, mutants, nostd, package, platforms, stress, summary::Summary,
};

/// A part of the long run.
#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    check: Check,
}

impl Part {
    fn is_search(&self) -> bool {
        matches!(self.check, Check::Search(_))
    }
}

/// How a part uses the time budget.
#[derive(Clone, Copy, Debug)]
enum Check {
    /// Runs to its end once it has started.
    Whole(fn(&Path) -> Vec<Finding>),
    /// Can be cut short and resumed between the steps that it passes to [`Run::steps`].
    Steps(fn(&Run<'_>) -> Vec<Finding>),
    /// Has steps too, and can use any time that the other parts leave.
    Search(fn(&Run<'_>) -> Vec<Finding>),
}

/// The parts with tests that skip themselves in other processes, and then exit as if they passed.
const MAY_SKIP_TESTS: [&str; 2] = ["tests", "stress"];

/// All parts, in their default order. The searches are last, to use the time that is left.
pub(crate) const PARTS: [Part; 20] = [
    Part {
        name: "simulations",
        about: "the simulation tests at full size, on fresh seeds",
        check: Check::Steps(full_size::simulations),
    },
    Part {
        name: "seeds",
        about: "the simulator's fixed seeds that CI omits, most of which once found a bug",
        check: Check::Steps(seeds::seeds),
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
        name: "nostd",
        about: "build the protocol cores alone, and for targets without `std`",
        check: Check::Whole(nostd::nostd),
    },
    Part {
        name: "lints",
        about: "run clippy on the benchmarks, and on the deployed programs with their own features",
        check: Check::Whole(compile::remaining_lints),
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
        name: "cgroups",
        about: "fill a member under the memory limits of cgroup v2, on User Mode Linux",
        check: Check::Whole(platforms::cgroups),
    },
    Part {
        name: "dht",
        about: "find peers through libtorrent's DHT nodes, while addresses change",
        check: Check::Whole(dht::check),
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
    let options = Options::parse(arguments)?;
    let first_seed = options.first_seed;
    let seed_note = format!("The first seed is {first_seed}; `--seed {first_seed}` repeats it.");
    println!("{seed_note}");
    let summary = run_parts(root, &options);
    println!("{seed_note}");
    Ok(summary.finish())
}

/// Gives each part a turn while there is time.
fn run_parts(root: &Path, options: &Options) -> Summary {
    let total = Budget::new(options.time);
    let mut summary = Summary::default();
    for (position, part) in options.parts.iter().enumerate() {
        // The searches are last, and share the time that is left.
        let sharers = if part.is_search() { options.parts.len() - position } else { 1 };
        let run = Run::new(root, part, options, total.share(sharers));
        if run.has_passed(WHOLE) {
            println!("── {}: has passed on these sources", part.name);
        } else if total.is_spent() {
            summary.not_run(part.name);
        } else {
            summary.run(part.name, || run.check());
            let skipped = run.budget.skipped();
            if skipped > 0 {
                summary.not_run(&format!("{skipped} steps of {}", part.name));
            }
        }
    }
    summary
}

#[cfg(test)]
mod tests;
