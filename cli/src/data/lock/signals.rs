//! The signals that `mosaik lock` passes on to its command.

use std::{
    future::poll_fn,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
};

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

use crate::process::disposition;

pub(super) const PASSED_ON: [Signal; 6] =
    [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2];

/// Handlers that keep these signals from ending the process.
pub(super) struct Signals {
    arrivals: Arrivals,
    wakers: Vec<unix::Signal>,
}

/// The handled signals, each with a flag that its handler sets. Unlike tokio's streams, a flag does not
/// wait for another thread.
#[derive(Clone)]
pub(super) struct Arrivals(Vec<(Signal, Arc<AtomicBool>)>);

impl Signals {
    /// Must be called inside a runtime.
    pub(super) fn listen() -> io::Result<Self> {
        let mut flags = Vec::new();
        let mut wakers = Vec::new();
        // With a handler, the command would not inherit the effect of `nohup` or of a script's `&`.
        for signal in PASSED_ON.into_iter().filter(|signal| !disposition::is_ignored(*signal)) {
            let flag = Arc::default();
            signal_hook::flag::register(signal.as_raw(), Arc::clone(&flag))?;
            flags.push((signal, flag));
            wakers.push(unix::signal(SignalKind::from_raw(signal.as_raw()))?);
        }
        Ok(Self { arrivals: Arrivals(flags), wakers })
    }

    /// Waits for a signal, and leaves it [pending](Self::pending). Cancel safe.
    pub(super) async fn arrival(&mut self) -> Signal {
        poll_fn(|cx| {
            for waker in &mut self.wakers {
                while waker.poll_recv(cx) == Poll::Ready(Some(())) {}
            }
            self.pending().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Returns a signal that has arrived and was not taken. SIGINT comes first.
    pub(super) fn pending(&self) -> Option<Signal> {
        self.arrivals.first()
    }

    /// Takes all pending signals.
    pub(super) fn take(&self) -> Vec<Signal> {
        let arrived = self.arrivals.0.iter().filter(|(_, flag)| flag.swap(false, Ordering::SeqCst));
        arrived.map(|(signal, _)| *signal).collect()
    }

    pub(super) fn arrivals(&self) -> Arrivals {
        self.arrivals.clone()
    }
}

impl Arrivals {
    /// Removes the handlers, and raises any signal that one of them has caught. A child calls this between
    /// `fork` and `exec`, so that it does not miss a signal that was sent to its group a moment earlier.
    pub(super) fn restore_default_actions(&self) {
        for (signal, _) in &self.0 {
            disposition::reset(*signal);
        }
        if let Some(signal) = self.first() {
            disposition::end_by(signal);
        }
    }

    fn first(&self) -> Option<Signal> {
        self.0.iter().find(|(_, flag)| flag.load(Ordering::SeqCst)).map(|(signal, _)| *signal)
    }
}
