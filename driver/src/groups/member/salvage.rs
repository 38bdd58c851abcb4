//! Forced recovery of a running member from the intact prefix of its corrupt store (STORE-86).

use std::{collections::BTreeSet, sync::Arc};

use mosaik_proto::{
    PeerId,
    groups::{AdminInput, Input, OperatorError},
};

use super::LocalMember;
use crate::{
    backup::prefix::Salvaged, groups::wait_conditions::GroupFuture, sync::oneshot,
    telemetry::id_names::title,
};

impl LocalMember {
    /// Forces a recovery: from the member's log, or from what is left of a store that it has lost.
    pub(in crate::groups) fn recover(
        self: &Arc<Self>,
        gone: BTreeSet<PeerId>,
    ) -> GroupFuture<Result<(), OperatorError>> {
        let recover = |request| Input::Recover { request, gone };
        let has_lost = self.store.is_empty_replacement()
            && self.published.log.read(|log| log.index().is_zero());
        let registration = self.store.registration.as_ref().filter(|_| has_lost);
        let Some(path) = registration.map(|registration| registration.path().to_owned()) else {
            let answer = self.callers.request(recover);
            return Box::pin(async move { answer.until(Option::take).await });
        };
        let (this, group) = (Arc::clone(self), *self.id());
        let (sender, requested) = oneshot::channel();
        let (done, replaced) = oneshot::channel();
        self.background.run(move || {
            let answer = if Salvaged::find(group, &path).is_some() {
                this.store.await_salvage(done);
                this.callers.request(AdminInput::Salvage)
            } else {
                _ = done.send(true);
                this.callers.request(recover)
            };
            _ = sender.send(answer);
        });
        Box::pin(async move {
            requested.await.map_err(|_| OperatorError::Closed)?.until(Option::take).await?;
            let is_replaced = replaced.await.map_err(|_| OperatorError::Closed)?;
            is_replaced.then_some(()).ok_or(OperatorError::SnapshotFailed)
        })
    }

    /// Prepares the store for the wipe with which the core accepts a salvage.
    pub(in crate::groups) fn on_salvage(&self) {
        let (group, me, now) = (*self.id(), self.me, self.clock.now().wall);
        self.store.salvage_instead_of_wipe(move |store| {
            let found = store.directory().and_then(|path| Salvaged::find(group, path));
            let Some(salvaged) = found else { return false };
            let prefix = salvaged.prefix.clone();
            let installed = salvaged.install(store, me, now);
            match &installed {
                Ok(()) => prefix.warn(),
                Err(error) => tracing::error!(group = %title(&group), %error, "cannot store the intact part of a corrupt store"),
            }
            installed.is_ok()
        });
    }
}
