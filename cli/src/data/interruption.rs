//! Lets an import say what it has written before a signal ends it.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use tokio::runtime::Runtime;

use crate::process;

/// How long a request may still take after the signal, so that its outcome is usually known.
const GRACE: Duration = Duration::from_secs(2);

/// Catches the signals that would end the process. `main` raises them again.
pub(super) struct Interruption {
    signal: Shared<BoxFuture<'static, ()>>,
    /// Set by the signal handler itself. Ctrl-C also ends the writer of a pipe, perhaps inside a
    /// number, and a task might run only after that has been taken for the last value.
    has_arrived: Arc<AtomicBool>,
}

impl Interruption {
    pub(super) fn catch(runtime: &Runtime) -> io::Result<Self> {
        let signal = runtime.block_on(async { process::termination() })?.boxed().shared();
        let has_arrived = Arc::default();
        #[cfg(unix)]
        process::set_at_termination(&has_arrived)?;
        Ok(Self { signal, has_arrived })
    }

    pub(super) fn has_arrived(&self) -> bool {
        self.has_arrived.load(Ordering::SeqCst) || self.signal.peek().is_some()
    }

    /// Resolves once the signal has arrived, and `main` knows of it.
    pub(super) fn arrival(&self) -> impl Future<Output = ()> + Send + use<> {
        self.signal.clone()
    }

    /// Returns `None` if a signal arrives, and the request does not end soon after.
    pub(super) async fn finish<T>(&self, request: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            result = request => Some(result),
            () = self.arrival().then(|()| tokio::time::sleep(GRACE)) => None,
        }
    }
}
