//! Deferred start of a node whose data directory is still locked by another process.

use std::sync::Arc;

use crate::shared::{Lifecycle, Shared};

/// Starts the node once it has locked its data directory. Until then it is not advertised and sends
/// nothing signed. If the node shuts down first, `end` resolves its handles.
pub(super) async fn start(
    shared: Arc<Shared>,
    start: impl FnOnce() + Send,
    end: impl FnOnce() + Send,
) {
    let guard = StartGuard(Some((Arc::clone(&shared), end)));
    if let Some(data_dir) = &shared.data_dir {
        data_dir.retry_in_background(&shared.background);
    }
    shared.started().await;
    if shared.lifecycle.read(|lifecycle| *lifecycle == Lifecycle::Running) {
        guard.disarm();
        start();
    }
}

/// A guard that resolves every handle if the node or its runtime stops before the node has started.
struct StartGuard<E: FnOnce()>(Option<(Arc<Shared>, E)>);

impl<E: FnOnce()> StartGuard<E> {
    fn disarm(mut self) {
        self.0 = None;
    }
}

impl<E: FnOnce()> Drop for StartGuard<E> {
    fn drop(&mut self) {
        if let Some((shared, end)) = self.0.take() {
            shared.end();
            end();
            shared.stopped();
        }
    }
}
