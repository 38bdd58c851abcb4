//! Requests to stop on Windows.

use std::io;

use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};

pub(crate) use self::interruption as stop_signal;

/// Returns a future that resolves on Ctrl-C or Ctrl-Break, when the console is closed, or when the
/// system shuts down. Must be called inside a runtime.
///
/// After the last two, Windows ends the process as soon as the handler returns. Tokio's handler never
/// does, which leaves about five seconds for an orderly stop.
pub(crate) fn interruption() -> io::Result<impl Future<Output = ()>> {
    let mut interrupt = ctrl_c()?;
    // Supervisors send this one, because Ctrl-C cannot be sent to a single process group.
    let mut stop = ctrl_break()?;
    let mut close = ctrl_close()?;
    let mut shutdown = ctrl_shutdown()?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = stop.recv() => {}
            _ = close.recv() => {}
            _ = shutdown.recv() => {}
        }
    })
}

/// A shell on Windows gets Ctrl-C itself, and acts on it however its command ends.
pub(crate) const fn end_if_signalled() {}
