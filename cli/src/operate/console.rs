//! The terminal as the console of a command. Confirmations and progress are on standard error.

use std::{
    io::{self, IsTerminal},
    sync::mpsc::{self, RecvTimeoutError, Sender},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use clap::Args;
use futures::{FutureExt, future::BoxFuture};
use mosaik::{backup::Progress, driver::operator::Console, proto::Digest};

use crate::{format, output};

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
}

impl Terminal {
    pub(super) fn new() -> Self {
        Self { origin: Instant::now(), confirmed: false, is_piping: false }
    }

    /// Returns a console that prints everything to standard error.
    pub(super) fn piping() -> Self {
        Self { is_piping: true, ..Self::new() }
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
        let mut shown = Instant::now();
        Box::new(move |Progress { phase, done, total, .. }| {
            if shown.elapsed() >= INTERVAL {
                shown = Instant::now();
                let done = format::bytes(done as f64);
                errln!("{phase:?}: {done} of {}", format::bytes(total as f64));
            }
        })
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
