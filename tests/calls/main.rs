//! Tests calls to three handler processes, which are repeatedly killed and restarted.
//!
//! `cargo test --release --test stress calls:: -- --ignored --nocapture --test-threads 1` makes a million
//! calls, 64 at a time and half of them with idempotency keys. It kills a handler every two seconds
//! and prints the outcomes.
//!
//! A handler logs each job to a file before it responds, so the test knows how often each one ran.

#![cfg(unix)]

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError, mpsc::Receiver},
    time::{Duration, Instant},
};

use futures::{StreamExt as _, stream};
use mosaik::{
    functions::{CallError, Caller},
    *,
};
use mosaik_testkit::{Process, TempDir, size::pick, soon};

use crate::{
    common::{no_auto_bootstrap, node},
    support::child_role,
};

const HANDLERS: usize = 3;
const IN_FLIGHT: usize = 64;

/// The outcome of a call, as the caller saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum CallOutcome {
    Answered,
    /// The call failed and did not run.
    NotRun,
    /// The call failed but may have run.
    MayHaveRun,
}

/// The handler processes, and the files in which they log the jobs that they ran.
struct HandlerProcesses {
    words: String,
    files: TempDir,
    started: usize,
    handlers: Vec<Process>,
}

impl HandlerProcesses {
    fn new(words: String) -> Self {
        let files = TempDir::new();
        let mut site = Self { words, files, started: 0, handlers: Vec::new() };
        site.handlers = (0..HANDLERS).map(|_| site.start()).collect();
        site
    }

    fn start(&mut self) -> Process {
        let file = self.files.path().join(self.started.to_string());
        self.started += 1;
        let words = format!("serve {} {}", self.words, file.display());
        child_role::start(module_path!(), None, &words)
    }

    /// Kills the oldest handler process and starts a new one.
    fn replace(&mut self) {
        self.handlers.remove(0).signal("KILL");
        let next = self.start();
        self.handlers.push(next);
    }

    /// Returns how often each job ran, according to the log files.
    fn run_counts(&self) -> BTreeMap<u64, u32> {
        let mut ran = BTreeMap::new();
        for file in fs::read_dir(self.files.path()).expect("the directory").flatten() {
            let bytes = fs::read(file.path()).expect("a file");
            let (jobs, _) = bytes.as_chunks();
            jobs.iter().for_each(|job| *ran.entry(u64::from_le_bytes(*job)).or_default() += 1);
        }
        ran
    }
}

/// Serves the function until standard input is closed.
async fn serve(network: NetworkId, known: discovery::EndpointAddr, file: PathBuf) {
    let network = node(network, no_auto_bootstrap().with_bootstrap(known)).await;
    let file = Arc::new(Mutex::new(File::create_new(file).expect("a new file")));
    let handler = network.functions().handler().with_function_id("triple");
    let handler = handler.serve(move |job: u64, _| {
        let file = Arc::clone(&file);
        async move {
            // A single write cannot be torn by a kill, and survives the process.
            let mut file = file.lock().unwrap_or_else(PoisonError::into_inner);
            file.write_all(&job.to_le_bytes()).expect("written");
            Ok::<_, ()>(3 * job)
        }
    });
    let _handler = handler.expect("the function has no other handler on this node");
    std::future::pending().await
}

#[test]
fn role() {
    child_role::run(|runtime, words, _: Receiver<String>| match *words {
        ["serve", network, known, file] => {
            let known = known.parse().expect("an address");
            runtime.block_on(serve(network.into(), known, Path::new(file).to_owned()));
        }
        _ => panic!("no such role: {words:?}"),
    });
}

async fn call(caller: &Caller<u64, u64>, job: u64) -> (u64, CallOutcome, Duration) {
    let begun = Instant::now();
    // Every other job has a key, and must not run twice.
    let told = match job % 2 {
        0 => caller.call_once(job.to_string(), job).await,
        _ => caller.call(job).await,
    };
    let end = match told {
        Ok(answer) => {
            assert_eq!(answer, 3 * job, "the response belongs to another call");
            CallOutcome::Answered
        }
        Err(CallError::Application(())) => panic!("the function has no errors"),
        Err(error) if error.may_have_run() => CallOutcome::MayHaveRun,
        Err(_) => CallOutcome::NotRun,
    };
    (job, end, begun.elapsed())
}

/// Makes the calls while killing a handler at the interval `every`.
async fn run(calls: u64, every: Duration) {
    let id = NetworkId::random();
    let network = node(id, no_auto_bootstrap()).await;
    let local = network.local().addr();
    let address = local.addrs.iter().next().expect("an address");
    let mut site = HandlerProcesses::new(format!("{id} {}@{address}", local.id));
    let caller = network.functions().caller::<u64, u64, ()>().with_function_id("triple");
    // Hedging spares calls without a key the wait for a dead handler's link to time out.
    let caller = caller.with_hedging(Duration::from_millis(100)).build();
    soon(caller.when().available().minimum_of(HANDLERS)).await;

    let (begun, mut killed, mut kills) = (Instant::now(), Instant::now(), 0);
    let mut ends = BTreeMap::new();
    let mut times = Vec::new();
    let mut results =
        stream::iter(0..calls).map(|job| call(&caller, job)).buffer_unordered(IN_FLIGHT);
    while let Some((job, end, took)) = results.next().await {
        assert_eq!(ends.insert(job, end), None, "each call completes once");
        times.push(took);
        // A short run on a fast machine must kill handlers too.
        if killed.elapsed() >= every || ends.len() as u64 > (kills + 1) * calls / 4 {
            site.replace();
            (killed, kills) = (Instant::now(), kills + 1);
        }
    }
    drop(results);
    let took = begun.elapsed();
    assert_eq!(ends.len() as u64, calls, "every call completes");
    assert!(kills >= 3, "only {kills} handlers were killed");
    let ran = site.run_counts();
    for (job, end) in &ends {
        let runs = ran.get(job).copied().unwrap_or(0);
        assert!(
            *end != CallOutcome::Answered || runs > 0,
            "job {job} has a response but did not run"
        );
        assert!(
            *end != CallOutcome::NotRun || runs == 0,
            "job {job} ran, but its error says that it did not"
        );
        assert!(job % 2 != 0 || runs <= 1, "job {job}, with a key, ran {runs} times");
    }
    let count = |wanted| ends.values().filter(|end| **end == wanted).count();
    let again = ran.values().filter(|runs| **runs > 1).count();
    times.sort();
    let at = |part: f64| times[((times.len() - 1) as f64 * part) as usize];
    println!(
        "{calls} calls in {took:.1?}, {:.0} a second; {kills} handlers killed\n\
         {} answered, {} did not run, {} may have run; {again} without a key ran again\n\
         half took {:.0?} or less, 99 % {:.0?}, all but 1,000 in a million {:.0?}, the longest {:.1?}",
        calls as f64 / took.as_secs_f64(),
        count(CallOutcome::Answered),
        count(CallOutcome::NotRun),
        count(CallOutcome::MayHaveRun),
        at(0.5),
        at(0.99),
        at(0.999),
        at(1.0),
    );
    network.shutdown().await;
}

/// FUN-06, INV-FUN-1: each call completes once and correctly while handlers are killed, and no call
/// with an idempotency key runs twice.
#[tokio::test(flavor = "multi_thread")]
async fn handlers_die_and_no_call_is_lost() {
    run(pick(2_000, 20_000), Duration::from_millis(700)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: `cargo xtask long` runs it"]
async fn a_million_calls() {
    run(1_000_000, Duration::from_secs(2)).await;
}
