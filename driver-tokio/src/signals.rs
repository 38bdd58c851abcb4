//! The signals that ask a program to stop.

use std::{
    future::poll_fn,
    io, mem,
    task::{Context, Poll},
};

/// Waits for a request to stop the program: Ctrl-C or SIGTERM on Unix, and on Windows Ctrl-C,
/// Ctrl-Break, the closing of the console or the shutdown of the system.
///
/// The signals are caught from this call on, not from the first poll. Call it first in `main`, and
/// a signal that arrives during the start is not lost. After the call they do not end the process,
/// on Unix even after the future is dropped. After a closing or shutdown, Windows ends it within seconds.
///
/// The future is `Unpin` and cancel safe, so a loop can pass `&mut stop` to `select!`.
///
/// # Errors
/// The future fails if the signal handlers could not be registered.
///
/// # Panics
/// Outside a tokio runtime, or if the runtime's I/O is disabled.
///
/// # Examples
/// ```no_run
/// # mod mosaik { pub use mosaik_driver_tokio::{Network, stop_signal}; }
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let stop = mosaik::stop_signal();
/// let network = mosaik::Network::new("my-app").await?;
/// stop.await?;
/// network.shutdown().await;
/// # Ok(())
/// # }
/// ```
pub fn stop_signal() -> impl Future<Output = io::Result<()>> + Send + Unpin + 'static {
    let mut listener = listen();
    poll_fn(move |cx| match &mut listener {
        Ok(has_arrived) => {
            if has_arrived(cx) {
                Poll::Ready(Ok(()))
            } else {
                Poll::Pending
            }
        }
        Err(error) => Poll::Ready(Err(mem::replace(error, error.kind().into()))),
    })
}

/// Registers the handlers, and returns a function that polls them.
#[cfg(unix)]
fn listen() -> io::Result<impl FnMut(&mut Context<'_>) -> bool> {
    use tokio::signal::unix::{SignalKind, signal};

    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(move |cx: &mut Context<'_>| {
        interrupt.poll_recv(cx).is_ready() || terminate.poll_recv(cx).is_ready()
    })
}

/// Registers the handlers, and returns a function that polls them.
#[cfg(windows)]
fn listen() -> io::Result<impl FnMut(&mut Context<'_>) -> bool> {
    use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};

    let mut interrupt = ctrl_c()?;
    // Supervisors send this one, because Ctrl-C cannot be sent to a single process group.
    let mut stop = ctrl_break()?;
    let mut close = ctrl_close()?;
    let mut shutdown = ctrl_shutdown()?;
    Ok(move |cx: &mut Context<'_>| {
        interrupt.poll_recv(cx).is_ready()
            || stop.poll_recv(cx).is_ready()
            || close.poll_recv(cx).is_ready()
            || shutdown.poll_recv(cx).is_ready()
    })
}
