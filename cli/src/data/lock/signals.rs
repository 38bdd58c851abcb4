//! The signals that `mosaik lock` passes on to its command.

use std::{fs, future::poll_fn, io, task::Poll};

use mosaik::futures::FutureExt as _;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

const PASSED_ON: [Signal; 6] =
    [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2];

/// Handlers that keep these signals from ending the process.
pub(super) struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    /// Must be called inside a runtime.
    pub(super) fn listen() -> io::Result<Self> {
        let mut handlers = Vec::new();
        for signal in PASSED_ON {
            // With a handler, the command would no longer inherit the effect of `nohup`.
            if signal != Signal::HUP || !is_ignored(signal) {
                handlers.push((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?));
            }
        }
        Ok(Self(handlers))
    }

    /// Cancel safe.
    pub(super) async fn next(&mut self) -> Signal {
        poll_fn(|cx| {
            for (signal, handler) in &mut self.0 {
                if handler.poll_recv(cx).is_ready() {
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Returns a signal that has arrived already.
    pub(super) fn pending(&mut self) -> Option<Signal> {
        self.next().now_or_never()
    }
}

/// Returns the exit code by which shells report a signal.
pub(super) fn exit_code(signal: i32) -> u8 {
    u8::try_from(128 + signal).unwrap_or(u8::MAX)
}

/// Only Linux tells that without `unsafe`.
fn is_ignored(signal: Signal) -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| (mask >> (signal.as_raw() - 1)) & 1 == 1)
}
