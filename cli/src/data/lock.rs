//! `mosaik lock`, which runs a command while it holds a lock.
//!
//! This process holds the lease. The command is a child of a [`Supervisor`], which stops it before the
//! lease can expire, also if this process is killed or paused. The command stays in the caller's process
//! group, as under `flock`, so terminals, job control and pipelines need no code here.

mod channel;
mod holder;
mod process_tree;
mod processes;
mod rules;
mod sentinel;
mod signals;
mod supervisor;

use std::{
    ffi::OsString,
    pin::pin,
    process::ExitCode,
    time::{Duration, Instant},
};

use clap::Args;
use mosaik::json::{Kind, internal::Verb, remote::Lease};
use rustix::process::Signal;
use tokio::sync::oneshot;

pub(crate) use self::supervisor::Supervisor;
use self::{holder::Holder, rules::Exit, signals::Signals};
use super::session::{Nodes, SLOW_TIMEOUT, Session};
use crate::{
    connect::{DEFAULT_TIMEOUT, OUTER_ID, Stay},
    input::DurationArg,
    process::{self, Failure, Fallible, Outcome, PROBLEM, UNKNOWN_OUTCOME},
};

/// How long a signal waits for the withdrawal of a request, or for a release. An election takes less.
const WITHDRAWAL_TIME: Duration = Duration::from_secs(3);

const LOST_AS_PRINCIPAL: &str = "the lock was lost. A node refused a \
    derived key, so this process connected with --key itself, and a copy of that key may have \
    disconnected it. Give each host its own key";

const EXIT_CODES: &str = "The command gets the fencing token in MOSAIK_LOCK_TOKEN, and the name in MOSAIK_LOCK_NAME.

If the command fails, the lock is kept until its children have ended; they get SIGTERM after 5s.
A command that exits with 0 can leave a daemon running.

The exit code is that of the command, or 128 plus the signal that ended it. It is 1 if --wait was over,
2 or 3 if the lock could not be requested, and 4 if the lock was lost and the command or a child was stopped.
If the command fails after Ctrl-C, it is 130, and a script around `mosaik lock` ends.";

#[derive(Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Lock {
    /// A lock that `mosaik ls` lists
    name: String,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
    /// The time after which the lock is free if this process is killed or cut off, from 1s to 1d
    #[arg(long, value_name = "DURATION", default_value = "10s")]
    ttl: DurationArg,
    /// Give up if the lock and the key of --key are not free within this time; 0 does not wait [default: no limit]
    #[arg(long, value_name = "DURATION")]
    wait: Option<DurationArg>,
    #[command(flatten)]
    nodes: Nodes,
}

impl Lock {
    pub(super) fn run(&self) -> Outcome {
        let begun = Instant::now();
        let wait = self.wait.map_or(Duration::MAX, |wait| wait.0);
        let target = self.nodes.find(&self.name, Verb::Lock, Stay::UnderLock(wait))?;
        if target.kind != Kind::Lock {
            return Err(
                format!("`{}` is of the kind {}, not a lock", self.name, target.kind).into()
            );
        }
        let session = &target.session;
        let mut signals = session.runtime.block_on(async { Signals::listen() })?;
        let wait = wait.saturating_sub(begun.elapsed());
        let exit = match self.acquire(session, wait, &mut signals)? {
            Ok(lease) => session.runtime.block_on(self.hold(session, &lease, &mut signals))?,
            Err(signal) => Exit::Signal(signal.as_raw()),
        };
        match exit {
            Exit::Code(code) => Ok(ExitCode::from(code)),
            Exit::Signal(number) => {
                if let Some(signal) = Signal::from_named_raw(number) {
                    process::end_by_signal_later(signal);
                }
                Ok(ExitCode::from(rules::exit_code(number)))
            }
            Exit::LockLost if self.nodes.options.has_key() && !session.guest.is_delegate() => {
                Err(stopped(LOST_AS_PRINCIPAL).into())
            }
            Exit::LockLost => Err(stopped("the lock was lost").into()),
        }
    }

    /// Returns the lease, or the signal that has ended the wait for it.
    fn acquire(
        &self,
        session: &Session,
        wait: Duration,
        signals: &mut Signals,
    ) -> Fallible<Result<Lease, Signal>> {
        // An outage ends a short wait as soon as it ends other commands.
        let timeout = self.nodes.options.timeout_or(wait.clamp(DEFAULT_TIMEOUT, SLOW_TIMEOUT));
        let client = session.client.clone().with_timeout(timeout);
        let lock = client.lock(&self.name).with_ttl(self.ttl.0);
        let (interrupt, interrupted) = oneshot::channel::<()>();
        let mut acquiring = pin!(async {
            if wait.is_zero() {
                return lock.try_acquire().await;
            }
            lock.acquire_until(tokio::time::timeout(wait, interrupted)).await
        });
        let outcome = session.runtime.block_on(async {
            let signal = tokio::select! {
                lease = &mut acquiring => return Ok(lease),
                signal = signals.arrival() => signal,
            };
            drop(interrupt);
            let withdrawal = async {
                if let Ok(Some(lease)) = acquiring.await {
                    let _ = lease.release().await;
                }
            };
            // If this fails, the TTL ends the request.
            let _ = tokio::time::timeout(WITHDRAWAL_TIME, withdrawal).await;
            Err(signal)
        });
        match outcome {
            Ok(Ok(Some(lease))) => Ok(Ok(lease)),
            Ok(Ok(None)) => {
                Err(Failure::new(PROBLEM, "the lock is taken; the command did not run").into())
            }
            Ok(Err(error)) => Err(session.explain(&error).into()),
            Err(signal) => Ok(Err(signal)),
        }
    }

    /// Runs the command, and releases the lock.
    async fn hold(
        &self,
        session: &Session,
        lease: &Lease,
        signals: &mut Signals,
    ) -> Fallible<Exit> {
        let variables = [
            ("MOSAIK_LOCK_NAME", self.name.clone()),
            ("MOSAIK_LOCK_TOKEN", lease.token().to_string()),
            (OUTER_ID, session.guest.id().to_string()),
        ];
        let holder = Holder { lease, ttl: self.ttl.0 };
        let exit = holder.run(&self.command, variables, signals).await;
        let interrupted = async {
            signals.arrival().await;
            tokio::time::sleep(WITHDRAWAL_TIME).await;
        };
        // A lease that is almost over is not worth the wait for a quorum.
        let release = tokio::time::timeout(lease.remaining(), lease.release());
        tokio::select! {
            released = release => if let Ok(Err(error)) = released {
                errln!("mosaik: the lock stays taken until its TTL is over: {error}");
            },
            () = interrupted => {}
        }
        // Ctrl-C after the end of the command is meant for the script around this process.
        if signals.pending() == Some(Signal::INT) {
            process::end_by_signal_later(Signal::INT);
        }
        exit
    }
}

fn stopped(why: &str) -> Failure {
    Failure::new(UNKNOWN_OUTCOME, format!("the command was stopped, and may be incomplete: {why}"))
}
