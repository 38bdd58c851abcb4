//! The command `collections`.

use std::time::Duration;

use clap::Args;
use mosaik_sim::{catch, collections::Kind, level2::Collections};

use crate::seeds::Seeds;

/// Check replicated collections against a sequential model, with three writers and three readers
/// under faults. The kind of collection depends on the seed.
#[derive(Args, Debug)]
pub(crate) struct Sweep {
    #[command(flatten)]
    seeds: Seeds,
    /// Use this kind of collection for all seeds, such as `leases` or `store`.
    #[arg(long, value_parser = kind)]
    kind: Option<Kind>,
    /// The duration of the fault phase, in seconds.
    #[arg(long = "for", default_value_t = 12)]
    seconds: u64,
}

impl Sweep {
    /// Runs the seeds on all processors, prints in their order, and returns the exit code.
    pub(crate) fn run(&self, trace: bool) -> u8 {
        let results = self.seeds.run(|seed| {
            let faults = Duration::from_secs(self.seconds);
            let run = Collections::new(seed);
            let run = Collections { faults, trace, kind: self.kind.unwrap_or(run.kind), ..run };
            let arguments = format!("collections --kind {:?} --for {}", run.kind, self.seconds);
            (catch(|| run.run()), run.swarm(), arguments)
        });
        let (kinds, slowest) = (Kind::ALL.len(), results.slowest(|it| it.online));
        println!("{results}");
        println!("{kinds} kinds of collections; online at most {slowest:?} after faults ended");
        println!(
            "{} writes committed, {} of them acknowledged; {} with unknown outcome; {} versions seen",
            results.sum(|it| it.checked.versions),
            results.sum(|it| it.checked.acknowledged),
            results.sum(|it| it.checked.unheard),
            results.sum(|it| it.checked.seen)
        );
        results.exit_code()
    }
}

fn kind(name: &str) -> Result<Kind, String> {
    let named = |kind: &Kind| format!("{kind:?}").eq_ignore_ascii_case(name);
    Kind::ALL.into_iter().find(named).ok_or_else(|| format!("expected one of {:?}", Kind::ALL))
}
