//! Tells Ctrl-C from `kill`.
//!
//! A terminal signals the command too, and many programs skip their cleanup at a second SIGINT.

use std::io;

use rustix::process::Signal;
use signal_hook::iterator::{SignalsInfo, exfiltrator::WithRawSiginfo};

/// The `si_code` of a signal that no process has sent. Other systems do not tell that.
const SI_KERNEL: Option<i32> = if cfg!(target_os = "linux") { Some(0x80) } else { None };

/// The origins of the signals that a key can cause.
pub(super) struct Keyboard(SignalsInfo<WithRawSiginfo>);

impl Keyboard {
    /// Handlers run in the order of their registration, so this must precede
    /// [`Signals::listen`](super::Signals::listen).
    pub(super) fn listen() -> io::Result<Self> {
        SignalsInfo::new([Signal::INT, Signal::QUIT].map(Signal::as_raw)).map(Self)
    }

    /// Returns true if the terminal has sent `signal`, which has just arrived.
    pub(super) fn has_sent(&mut self, signal: Signal) -> bool {
        let latest = self.0.pending().filter(|info| info.si_signo == signal.as_raw()).last();
        latest.is_some_and(|info| Some(info.si_code) == SI_KERNEL)
    }
}
