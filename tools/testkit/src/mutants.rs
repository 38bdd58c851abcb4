//! Mutation testing: enables known bugs one at a time, and checks that a scripted or a randomized
//! test detects each.
//!
//! A mutant is enabled for the whole process, so this must be the only test that runs. `cargo xtask
//! mutants` builds and runs it. `ONLY=Name` selects one bug, `SEEDS=n` sets the number of seeds,
//! and `COMPLAINTS=1` runs every test against every mutant and prints the failure messages. Without
//! it, the first failure settles a mutant.

use std::{
    any::Any,
    env,
    io::{BufRead as _, BufReader},
    panic::{AssertUnwindSafe, catch_unwind},
    process::{Command, Stdio},
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use mosaik_proto::mutant::{Mutant, select};

use crate::seeds::{self, SeededTest};

/// The environment variable that names the mutant to enable in a child process.
const MUTANT: &str = "MOSAIK_MUTANT";

crate::before_main!({
    if let Ok(name) = env::var(MUTANT) {
        let mut all = Mutant::RAFT.iter().chain(Mutant::GROUPS).chain(Mutant::FOUNDING).copied();
        select(all.find(|mutant| format!("{mutant:?}") == name));
    }
});

/// The tests of the current binary, which together must detect every mutant.
#[derive(Debug)]
pub struct Suite {
    /// The randomized tests.
    pub seeded: &'static [SeededTest],
    /// The number of seeds per randomized test to try before giving up on a mutant.
    pub seeds: u64,
    /// The modules of the scripted tests to run. If there are none, all run.
    pub only: &'static [&'static str],
    /// The modules to leave out when running the scripted tests, such as `random_faults::`.
    pub skip: &'static [&'static str],
}

impl Suite {
    /// Tests each mutant and prints one line for it.
    ///
    /// # Panics
    /// Panics if a mutant survives, or if a test fails with no mutant enabled.
    pub fn run(&self, mutants: &[Mutant]) {
        // Panics are expected here, so do not print them.
        std::panic::set_hook(Box::new(|_| {}));
        println!("{:<23}{:<33}{:>6}  scripted tests", "mutant", "randomized test", "seeds");
        let only = env::var("ONLY").unwrap_or_default();
        let selected = mutants.iter().filter(|mutant| format!("{mutant:?}").contains(&only));
        let survivors: Vec<_> = selected.filter(|mutant| !self.detects(**mutant)).collect();
        select(None);
        let (scripted, seeded) = (self.failed_scripted(None), self.failed_seeded());
        let (seeds, tests) = (seeds::selected(self.seeds).end, self.seeded.len());
        println!("without a mutant: {seeds} seeds of {tests} tests, {scripted:?} {seeded:?}");
        drop(std::panic::take_hook());
        assert_eq!((survivors, scripted, seeded), (Vec::new(), Vec::new(), None));
    }

    /// Prints the tests that fail with a mutant. Returns false if none does.
    fn detects(&self, mutant: Mutant) -> bool {
        select(Some(mutant));
        let scripted = self.failed_scripted(Some(mutant));
        let seeded = (scripted.is_empty() || exhaustive()).then(|| self.failed_seeded()).flatten();
        if exhaustive() {
            println!("    {seeded:?}");
        }
        let detected = !scripted.is_empty() || seeded.is_some();
        let (test, seed) = seeded.map_or_else(
            || (if detected { "-" } else { "SURVIVED" }, "-".into()),
            |(seed, test, _)| (test, (seed + 1).to_string()),
        );
        let first = scripted.first().map_or("-", String::as_str);
        let more = scripted.len().saturating_sub(1);
        let more = if more > 0 { format!(" +{more}") } else { String::new() };
        println!("{:<23}{test:<33}{seed:>6}  {first}{more}", format!("{mutant:?}"));
        detected
    }

    /// Runs the scripted tests in a child process, and returns the sorted names of those that fail.
    fn failed_scripted(&self, mutant: Option<Mutant>) -> Vec<String> {
        let mut child = Command::new(env::current_exe().expect("the test binary has a path"));
        child.args(self.skip.iter().chain(&["mutants::"]).flat_map(|module| ["--skip", module]));
        child.args(self.only);
        child.envs(mutant.map(|mutant| (MUTANT, format!("{mutant:?}")))).env("RUST_BACKTRACE", "0");
        child.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(&mut child, 0);
        let mut child = child.spawn().expect("the test binary can be started");
        let report = BufReader::new(child.stdout.take().expect("piped"));
        let (mut failed, mut in_details) = (Vec::new(), false);
        for line in report.lines().map_while(Result::ok) {
            in_details |= line == "failures:";
            let name = line.strip_prefix("test ").and_then(|it| it.strip_suffix(" ... FAILED"));
            failed.extend(name.map(str::to_owned));
            if in_details {
                println!("{line}");
            } else if name.is_some() && mutant.is_some() && !exhaustive() {
                // The whole group, because a process that a test has suspended never exits.
                let group = format!("-{}", child.id());
                Command::new("kill")
                    .args(["-s", "KILL", "--", &group])
                    .status()
                    .expect("kill runs");
                break;
            }
        }
        let status = child.wait().expect("the child was started");
        failed.sort_unstable();
        if failed.is_empty() && !status.success() {
            failed.push(format!("the test binary ended with {status}"));
        }
        failed
    }

    /// Returns the lowest seed that fails a randomized test, with the test's name and message.
    fn failed_seeded(&self) -> Option<(u64, &'static str, String)> {
        let seeds = seeds::selected(self.seeds);
        let (next, limit) = (AtomicU64::new(seeds.start), AtomicU64::new(seeds.end));
        let found = Mutex::new(None::<(u64, &'static str, String)>);
        on_all_processors(|| {
            loop {
                let seed = next.fetch_add(1, Ordering::Relaxed);
                if seed >= limit.load(Ordering::Relaxed) {
                    return;
                }
                let failed = self.seeded.iter().find_map(|(name, run)| {
                    panic_message(|| run(seed)).map(|message| (seed, *name, message))
                });
                let Some(failed) = failed else { continue };
                // Other threads finish their lower seeds, but skip higher ones.
                limit.fetch_min(seed, Ordering::Relaxed);
                let mut found = found.lock().expect("no thread panics");
                if found.as_ref().is_none_or(|before| seed < before.0) {
                    *found = Some(failed);
                }
            }
        });
        found.into_inner().expect("no thread panics")
    }
}

/// Returns true if all tests are to run against each mutant, even after one has failed.
fn exhaustive() -> bool {
    env::var_os("COMPLAINTS").is_some()
}

/// Runs a test and returns its panic message if it fails.
fn panic_message(run: impl FnOnce()) -> Option<String> {
    catch_unwind(AssertUnwindSafe(run)).err().map(|panic: Box<dyn Any + Send>| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("?");
        text.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(90).collect()
    })
}

/// Runs `work` on one thread per processor.
fn on_all_processors(work: impl Fn() + Sync) {
    let workers = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    std::thread::scope(|scope| (0..workers).for_each(|_| drop(scope.spawn(&work))));
}
