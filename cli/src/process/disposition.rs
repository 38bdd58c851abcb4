//! What the system does with a signal that has no handler.

#![allow(unsafe_code, reason = "the standard library and rustix have no wrapper for dispositions")]

use std::{mem, ptr};

use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};

/// Returns true if the signal is ignored, as SIGHUP is under `nohup`.
pub(crate) fn is_ignored(signal: Signal) -> bool {
    // SAFETY: zeros are a valid `sigaction`, and without a new action the call only writes to it.
    unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        libc::sigaction(signal.as_raw(), ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}

/// Restores the default action. May be called between `fork` and `exec`.
pub(crate) fn reset(signal: Signal) {
    // SAFETY: the default action runs no code of this process.
    unsafe { libc::signal(signal.as_raw(), libc::SIG_DFL) };
}

/// Ends this process by the signal. Returns only if the signal is blocked, or in process 1, which is
/// immune. May be called between `fork` and `exec`.
pub(crate) fn end_by(signal: Signal) {
    forbid_core_dump();
    reset(signal);
    _ = signal_hook::low_level::raise(signal.as_raw());
}

/// Keeps SIGQUIT from writing a core file. May be called between `fork` and `exec`.
pub(crate) fn forbid_core_dump() {
    // Linux ignores a limit of 0 if it pipes dumps to a program, but not one of a byte.
    let current = Some(u64::from(cfg!(target_os = "linux")));
    _ = setrlimit(Resource::Core, Rlimit { current, ..getrlimit(Resource::Core) });
}
