//! The terminal in which the operator's commands run on a simulated host.

use std::{sync::Mutex, time::Duration};

use futures::future::BoxFuture;
use mosaik::{
    backup::Progress,
    proto::{Digest, time::Instant},
};
use mosaik_operator::internal::Console;
use mosaik_sim::level2::Host;

/// A terminal whose user confirms every plan.
pub(crate) struct Terminal {
    host: Host,
    entropy: Mutex<Digest>,
    text: Mutex<String>,
}

impl Terminal {
    /// Creates a terminal whose entropy follows from the host's time.
    pub(crate) fn new(host: Host) -> Self {
        let now = host.world_now().since(Instant::ZERO);
        Self::with_seed(host, &now.as_nanos().to_le_bytes())
    }

    pub(crate) fn with_seed(host: Host, seed: &[u8]) -> Self {
        Self { host, entropy: Mutex::new(Digest::hash(seed)), text: Mutex::default() }
    }

    /// Returns all that was printed.
    pub(crate) fn text(&self) -> String {
        self.text.lock().expect("not poisoned").clone()
    }
}

impl Console for Terminal {
    fn now(&self) -> Duration {
        self.host.world_now().since(Instant::ZERO)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(self.host.sleep(duration))
    }

    fn entropy(&self) -> [u8; 32] {
        let entropy = &mut *self.entropy.lock().expect("not poisoned");
        *entropy = entropy.derive("next");
        *entropy.as_bytes()
    }

    fn out(&self, line: &str) {
        self.text.lock().expect("not poisoned").extend([line, "\n"]);
    }

    fn err(&self, line: &str) {
        self.out(line);
    }

    fn confirm(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    fn waiting(&self, _: &str) -> Box<dyn Send + '_> {
        Box::new(())
    }

    fn progress(&self) -> Box<dyn FnMut(Progress) + Send + '_> {
        Box::new(drop)
    }
}
