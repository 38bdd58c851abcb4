//! Confirmations and progress, both on standard error.

use std::{
    io::{self, IsTerminal},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

use clap::Args;
use mosaik::backup::Progress;

use crate::{format, output, process::Fallible};

/// The time between two lines of progress, and before the first.
const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Args)]
pub(super) struct Consent {
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl Consent {
    /// Shows a plan, and fails unless the user confirms it.
    pub(super) fn ask(&self, plan: &str, steps: impl IntoIterator<Item = String>) -> Fallible<()> {
        errln!("{plan}");
        steps.into_iter().for_each(|step| errln!("  {step}"));
        if self.yes {
            return Ok(());
        }
        if !io::stdin().is_terminal() {
            return Err(
                "no terminal to confirm on; nothing was changed. Pass --yes to proceed".into()
            );
        }
        output::err(format_args!("Proceed? [y/N] "));
        let mut answer = String::new();
        io::stdin().read_line(&mut answer)?;
        match answer.trim().to_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err("cancelled; nothing was changed".into()),
        }
    }
}

/// A callback that shows how many bytes have been processed.
pub(super) fn progress() -> impl FnMut(Progress) {
    let mut shown = Instant::now();
    move |Progress { phase, done, total, .. }| {
        if shown.elapsed() >= INTERVAL {
            shown = Instant::now();
            errln!("{phase:?}: {} of {}", format::bytes(done as f64), format::bytes(total as f64));
        }
    }
}

/// Runs `work`, and periodically prints "Waiting for `what`" until it returns.
pub(super) fn waiting<T>(what: &str, work: impl FnOnce() -> T) -> T {
    thread::scope(|scope| {
        let (_working, finished) = mpsc::channel::<()>();
        scope.spawn(move || {
            let (begun, mut pause) = (Instant::now(), INTERVAL);
            while finished.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                errln!("Waiting for {what} ({}s)", begun.elapsed().as_secs());
                pause = 5 * INTERVAL;
            }
        });
        work()
    })
}
