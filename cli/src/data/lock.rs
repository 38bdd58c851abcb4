//! `mosaik lock`, which runs a command while it holds a lock.
//!
//! This process holds the lease. The command is a child of a [`Supervisor`], which stops it before the
//! lease can expire, also if this process is killed or paused.

mod descendants;
mod keyboard;
mod signals;
mod supervisor;

use std::{env, ffi::OsString, pin::pin, process::ExitCode, time::Duration};

use clap::Args;
use mosaik::json::{ErrorKind, Kind, remote::Lease};
use rustix::process::Signal;
use tokio::sync::oneshot;

pub(crate) use self::supervisor::Supervisor;
use self::{
    keyboard::Keyboard,
    signals::Signals,
    supervisor::{Order, Supervised},
};
use super::session::{Nodes, SLOW_TIMEOUT, Target};
use crate::{
    connect::{DEFAULT_TIMEOUT, Stay},
    input::DurationArg,
    process::{Failure, Fallible, Outcome, PROBLEM, UNKNOWN_OUTCOME},
};

/// How long a signal waits for the withdrawal of the request. An election takes less.
const WITHDRAWAL_TIME: Duration = Duration::from_secs(3);

const GUEST_KEY: &str = "MOSAIK_GUEST_KEY";
const KEY_CLASH: &str = "the command has inherited MOSAIK_GUEST_KEY. If it runs `mosaik`, give that \
                         another key: two processes with one key disconnect each other";

const EXIT_CODES: &str = "The command gets the fencing token in MOSAIK_LOCK_TOKEN, and the name in MOSAIK_LOCK_NAME.

The exit code is that of the command, or 128 plus the signal that ended it. It is 1 if --wait was over,
2 or 3 if the lock could not be requested, and 4 if the lock was lost and the command was stopped.";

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
    /// Give up if the lock is not free within this time; 0 does not wait [default: no limit]
    #[arg(long, value_name = "DURATION")]
    wait: Option<DurationArg>,
    #[command(flatten)]
    nodes: Nodes,
}

impl Lock {
    pub(super) fn run(&self) -> Outcome {
        let target = self.nodes.find(&self.name, Stay::Long)?;
        if target.kind != Kind::Lock {
            return Err(
                format!("`{}` is of the kind {}, not a lock", self.name, target.kind).into()
            );
        }
        let runtime = &target.session.runtime;
        let mut keyboard = Keyboard::listen()?;
        let mut signals = runtime.block_on(async { Signals::listen() })?;
        let lease = match self.acquire(&target, &mut signals)? {
            Ok(lease) => lease,
            Err(signal) => return Ok(ExitCode::from(signals::exit_code(signal.as_raw()))),
        };
        runtime.block_on(async {
            let outcome = self.run_command(&lease, &mut signals, &mut keyboard).await;
            // A lease that is almost over is not worth the wait for a quorum.
            if let Ok(Err(error)) = tokio::time::timeout(lease.remaining(), lease.release()).await {
                errln!("mosaik: the lock stays taken until its TTL is over: {error}");
            }
            outcome
        })
    }

    /// Returns the lease, or the signal that has ended the wait for it.
    fn acquire(
        &self,
        Target { session, .. }: &Target<'_>,
        signals: &mut Signals,
    ) -> Fallible<Result<Lease, Signal>> {
        let wait = self.wait.map_or(Duration::MAX, |wait| wait.0);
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
                signal = signals.next() => signal,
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

    async fn run_command(
        &self,
        lease: &Lease,
        signals: &mut Signals,
        keyboard: &mut Keyboard,
    ) -> Outcome {
        let ttl = self.ttl.0;
        if let Some(signal) = signals.pending() {
            return Ok(ExitCode::from(signals::exit_code(signal.as_raw())));
        }
        let mut command = Supervised::start(&self.name, lease, ttl, &self.command)?;
        let mut keep = pin!(lease.keep());
        let mut loss = None;
        let code = loop {
            tokio::select! {
                code = command.ended() => break code?,
                error = &mut keep, if loss.is_none() => {
                    errln!("mosaik: stopping the command: {}", error.message());
                    if error.kind() == ErrorKind::Unavailable && env::var_os(GUEST_KEY).is_some() {
                        errln!("mosaik: {KEY_CLASH}");
                    }
                    loss = Some(error);
                    command.send(&Order::Stop);
                }
                signal = signals.next() => {
                    let was_typed = keyboard.has_sent(signal);
                    command.send(&Order::Signal { number: signal.as_raw(), was_typed });
                }
                () = tokio::time::sleep(supervisor::period(ttl)) => {}
            }
            command.send(&Order::until_end_of(lease));
        };
        // While this process was paused, the supervisor may have stopped the command by itself.
        let why = match code {
            Some(code) if loss.is_none() && lease.remaining() > supervisor::stop_margin(ttl) => {
                return Ok(ExitCode::from(code));
            }
            Some(_) => "the lock was lost",
            None => "its supervisor was killed",
        };
        let text = format!("the command was stopped, and may be incomplete: {why}");
        Err(Failure::new(UNKNOWN_OUTCOME, text).into())
    }
}
