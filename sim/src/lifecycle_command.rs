//! The command `lifecycle`.

use std::time::Duration;

use clap::Args;
use mosaik_proto::internal::sorted::{SortedMap, sort};
use mosaik_sim::{
    catch,
    level2::{Lifecycle, Step},
};

use crate::seeds::Seeds;

/// Starts, changes, restores and recovers a cluster with default settings while clients write.
#[derive(Args, Debug)]
#[command(mut_arg("seeds", |seeds| seeds.default_value("60")))]
pub(crate) struct Sweep {
    #[command(flatten)]
    seeds: Seeds,
    /// The round-trip time in milliseconds. By default the seed draws it.
    #[arg(long, value_name = "MS")]
    round_trip: Option<u16>,
    /// Run only this many minutes of 5 % packet loss, which must cause no election.
    #[arg(long, value_name = "MINUTES")]
    loss_for: Option<u16>,
}

impl Sweep {
    /// Runs the seeds on all processors, prints in their order, and returns the exit code.
    pub(crate) fn run(&self, trace: bool) -> u8 {
        let loss = self.loss_for.map(|time| format!(" --loss-for {time}")).unwrap_or_default();
        let results = self.seeds.run(|seed| {
            let run = self.scenario(seed, trace);
            let arguments = format!("lifecycle --round-trip {}{loss}", run.round_trip.as_millis());
            (catch(|| run.run()), format!("{:?}", run.steps), arguments)
        });
        println!("{results}; {} acknowledged writes", results.sum(|it| it.acknowledged));
        let mut outages = SortedMap::<Step, Vec<Duration>>::new();
        for (step, time) in results.passed.iter().flat_map(|report| &report.outages) {
            outages.entry(*step).or_default().push(*time);
        }
        for (step, mut times) in outages {
            sort(&mut times);
            let (count, median, max) =
                (times.len(), times[times.len() / 2], times[times.len() - 1]);
            println!(
                "{step:?}: first write after {median:.2?} (median of {count}), at most {max:.2?}"
            );
        }
        results.exit_code()
    }

    fn scenario(&self, seed: u64, trace: bool) -> Lifecycle {
        let mut run = Lifecycle::new(seed);
        run.trace = trace;
        if let Some(millis) = self.round_trip {
            run.round_trip = Duration::from_millis(millis.into());
        }
        if let Some(minutes) = self.loss_for {
            run.steps = vec![Step::PacketLoss(Duration::from_mins(minutes.into()))];
        }
        run
    }
}
