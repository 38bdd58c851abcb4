//! The secrets of a private node: one of its process, and one of each runtime directory (LINK-50).
//!
//! Only this user can read them, so they keep out the other users of the host. A directory can be
//! deleted at any time, and processes that start together overwrite each other's new secret. Neither
//! matters, because both ends of each new connection read the files again.

use std::sync::{
    Arc, LazyLock, Mutex,
    atomic::{AtomicBool, Ordering::SeqCst},
};

use mosaik_proto::{Digest, links::Secrets};

use crate::{bootstrap::address_book::HostBook, shared::Shared, sync::watch::lock};

/// Returns the secret that connects the nodes of this process, whatever directories they have.
pub(super) fn of_process() -> Secrets {
    static SECRET: LazyLock<Secrets> =
        LazyLock::new(|| Digest::random().to_string().parse().expect("a random secret is strong"));
    SECRET.clone()
}

/// Keeps the secrets of a private node's policy equal to those of its runtime directories.
pub(crate) struct HostSecrets {
    shared: Arc<Shared>,
    book: HostBook,
    /// True while a reading waits to begin, which then serves all requests so far.
    is_queued: AtomicBool,
    /// True once the lack of a directory has been logged. The lock keeps the readings in order.
    has_warned: Mutex<bool>,
}

impl HostSecrets {
    /// Begins the first reading. Returns `None` unless the node is private.
    pub(crate) fn start(
        shared: &Arc<Shared>,
        book: impl FnOnce() -> HostBook,
    ) -> Option<Arc<Self>> {
        let this = shared.access.is_private.then(|| Self {
            shared: Arc::clone(shared),
            book: book(),
            is_queued: AtomicBool::new(false),
            has_warned: Mutex::new(false),
        });
        this.map(Arc::new).inspect(Self::reread)
    }

    /// Reads the directories in the background.
    pub(crate) fn reread(self: &Arc<Self>) {
        if !self.is_queued.swap(true, SeqCst) {
            let this = Arc::clone(self);
            self.shared.background.run(move || this.read());
        }
    }

    fn read(&self) {
        let mut has_warned = lock(&self.has_warned);
        self.is_queued.store(false, SeqCst);
        let stored = self.book.secrets();
        if stored.is_empty() && !std::mem::replace(&mut *has_warned, true) {
            tracing::warn!(
                "this node has neither credentials nor a usable runtime directory, so only nodes of this process can connect to it; set MOSAIK_RUNTIME_DIR to a private, writable directory, or set MOSAIK_SECRET"
            );
        }
        let secrets = stored.into_iter().try_fold(of_process(), Secrets::and);
        let secrets = secrets.expect("a book has fewer directories than a node may have secrets");
        if self.shared.policy(|policy| policy.secrets() != Some(&secrets)) {
            // `set_secrets` may have given the node its own secrets.
            self.shared.change_policy(|policy| {
                if policy.is_private() {
                    policy.require_host_secrets(secrets);
                }
            });
        }
    }
}
