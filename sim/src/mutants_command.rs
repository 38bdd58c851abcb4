//! The `mutants` command, which exists only in the build that `cargo xtask mutants` makes.

use mosaik_proto::mutant::{Mutant, select};
use mosaik_sim::scenario::mutants::{Caught, hunt, hunt_orders, hunt_signals};

/// The options of the `mutants` command.
#[derive(clap::Args, Debug)]
pub(crate) struct Mutants {
    /// The number of seeds after which a bug counts as undetected.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// Only bugs whose name contains this.
    #[arg(long, default_value = "")]
    only: String,
}

impl Mutants {
    /// Prints a line per bug. Returns 0 if each was seen and no seed fails without a bug, else 1.
    pub(crate) fn run(&self) -> u8 {
        // A panic is one way of detecting a bug, so do not print it.
        std::panic::set_hook(Box::new(|_| {}));
        println!("{:<22} {:<15} {:>8}  complaint", "mutant", "caught by", "seeds");
        self.run_list(Mutant::NODES, hunt)
            .max(self.run_list(Mutant::SIGNALS, hunt_signals))
            .max(self.run_list(Mutant::ORDERS, hunt_orders))
    }

    fn run_list(&self, mutants: &[Mutant], hunt: fn(u64) -> Option<Caught>) -> u8 {
        let is_selected = |mutant: &&Mutant| format!("{mutant:?}").contains(&self.only);
        let mutants: Vec<_> = mutants.iter().filter(is_selected).collect();
        if mutants.is_empty() {
            return 0;
        }
        let (mut survivors, mut most) = (0, 20);
        for mutant in mutants {
            let name = format!("{mutant:?}");
            select(Some(*mutant));
            match hunt(self.seeds) {
                Some(Caught { seed, program, failure }) => {
                    let complaint: String = failure.to_string().chars().take(90).collect();
                    println!("{name:<22} {program:<15} {seed:>8}  {complaint}");
                    most = most.max(seed);
                }
                None => {
                    println!("{name:<22} {:<15} {:>8}", "SURVIVED", self.seeds);
                    survivors += 1;
                }
            }
        }
        // A program that also fails without a bug proves nothing.
        select(None);
        let clean = hunt(most);
        if let Some(caught) = &clean {
            println!("without a mutant seed {} fails, {caught}", caught.seed);
        } else {
            println!("without a mutant: {most} seeds of all programs passed");
        }
        u8::from(survivors > 0 || clean.is_some())
    }
}
