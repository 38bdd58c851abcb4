//! The terminal as the console of a command. Confirmations and progress are on standard error.

use std::{
    io::{self, IsTerminal},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{self, RecvTimeoutError, Sender},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use clap::Args;
use futures::{FutureExt, future::BoxFuture};
use mosaik::{backup::Progress, proto::Digest};
use mosaik_operator::internal::Console;
use tokio::runtime::Runtime;

use crate::{format, output, process};

/// The time between two lines of progress, and before the first.
const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Args)]
pub(super) struct Consent {
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl Consent {
    pub(super) fn terminal(&self) -> Terminal {
        Terminal { confirmed: self.yes, ..Terminal::new() }
    }
}

/// A console that blocks its thread, on which nothing but the command runs.
pub(super) struct Terminal {
    origin: Instant,
    confirmed: bool,
    /// True if standard output carries a backup, and so must get no text.
    is_piping: bool,
    stop: Arc<Stop>,
}

/// What a terminal shares with the task that waits for a signal. Each sets its flag before it reads the
/// other, so the process never ends while it has an unfinished file.
#[derive(Default)]
struct Stop {
    is_requested: AtomicBool,
    /// True during a pass over a backup or a data directory.
    is_in_pass: AtomicBool,
}

/// Ends a pass when it is dropped.
struct Pass<'a>(&'a Stop);

impl Drop for Pass<'_> {
    fn drop(&mut self) {
        self.0.is_in_pass.store(false, Ordering::SeqCst);
    }
}

impl Terminal {
    pub(super) fn new() -> Self {
        Self { origin: Instant::now(), confirmed: false, is_piping: false, stop: Arc::default() }
    }

    /// Returns a console that prints everything to standard error.
    pub(super) fn piping() -> Self {
        Self { is_piping: true, ..Self::new() }
    }

    /// Makes a signal [stop](Console::is_stopped) a pass, for as long as the result exists. At any other
    /// time the command may be blocked, so the signal ends the process at once.
    pub(super) fn catch_signals(&self) -> io::Result<Runtime> {
        let runtime = process::runtime(1)?;
        let signal = runtime.block_on(async { process::termination() })?;
        let stop = Arc::clone(&self.stop);
        runtime.spawn(async move {
            signal.await;
            stop.is_requested.store(true, Ordering::SeqCst);
            if !stop.is_in_pass.load(Ordering::SeqCst) {
                process::end_if_signalled();
                std::process::exit(process::FAILED.into());
            }
        });
        Ok(runtime)
    }

    /// Prints a line that only a person needs.
    pub(super) fn hint(&self, line: &str) {
        if io::stderr().is_terminal() {
            self.err(line);
        }
    }
}

impl Console for Terminal {
    fn now(&self) -> Duration {
        self.origin.elapsed()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move { thread::sleep(duration) })
    }

    fn entropy(&self) -> [u8; 32] {
        *Digest::random().as_bytes()
    }

    fn out(&self, line: &str) {
        if self.is_piping {
            errln!("{line}");
        } else {
            outln!("{line}");
        }
    }

    fn err(&self, line: &str) {
        errln!("{line}");
    }

    fn confirm(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { if self.confirmed { Ok(()) } else { prompt() } })
    }

    fn waiting(&self, what: &str) -> Box<dyn Send + '_> {
        Box::new(Waiting::start(what.to_owned()))
    }

    fn progress(&self) -> Box<dyn FnMut(Progress) + Send + '_> {
        self.stop.is_in_pass.store(true, Ordering::SeqCst);
        let pass = Pass(&self.stop);
        let mut shown = Instant::now();
        Box::new(move |Progress { phase, done, total, .. }| {
            let _pass = &pass;
            if shown.elapsed() >= INTERVAL {
                shown = Instant::now();
                let done = format::bytes(done as f64);
                errln!("{phase:?}: {done} of {}", format::bytes(total as f64));
            }
        })
    }

    fn is_stopped(&self) -> bool {
        self.stop.is_requested.load(Ordering::SeqCst)
    }
}

/// Runs a command whose console is a [`Terminal`].
pub(super) fn block_on<T>(command: impl Future<Output = T>) -> T {
    command.now_or_never().expect("commands wait only for their console, and a terminal blocks")
}

fn prompt() -> Result<(), String> {
    if !io::stdin().is_terminal() {
        return Err("no terminal to confirm on; nothing was changed. Pass --yes to proceed".into());
    }
    output::err(format_args!("Proceed? [y/N] "));
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(|error| error.to_string())?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err("cancelled; nothing was changed".into()),
    }
}

/// Periodically prints what the command is waiting for, until it is dropped.
struct Waiting {
    stop: Sender<()>,
    printer: Option<JoinHandle<()>>,
}

impl Waiting {
    fn start(what: String) -> Self {
        let (stop, stopped) = mpsc::channel();
        let printer = thread::spawn(move || {
            let begun = Instant::now();
            let mut pause = INTERVAL;
            while stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                errln!("Waiting for {what} ({}s)", begun.elapsed().as_secs());
                pause = 5 * INTERVAL;
            }
        });
        Self { stop, printer: Some(printer) }
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        // Joined, so that no notice follows the result.
        if let Some(printer) = self.printer.take() {
            let _ = printer.join();
        }
    }
}
