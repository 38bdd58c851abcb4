//! [`Run`], which does the waiting for the [`Retries`] of one request.

use std::{pin::pin, sync::Arc};

use futures::{FutureExt, future::BoxFuture};

use super::{
    Client,
    retries::{Action, Effect, Event, Retries, Setback},
    router::{Route, Router},
};
use crate::{
    error::{Error, Result},
    wait::{TICK, before},
    wire::Function,
};

/// One request in progress. An error of any method is the result of the request.
pub(super) struct Run<'a> {
    router: &'a Router,
    name: &'a str,
    function: Function,
    retries: Retries,
    timeout: BoxFuture<'a, bool>,
}

impl<'a> Run<'a> {
    pub(super) fn new(
        client: &'a Client,
        name: &'a str,
        function: Function,
        effect: Effect,
    ) -> Self {
        let router = &*client.router;
        let timeout = router.clock.sleep(client.timeout).boxed();
        Self { router, name, function, retries: Retries::new(effect), timeout }
    }

    /// Returns the route for the next attempt. `once` is the idempotency key of a call.
    pub(super) async fn route(&mut self, once: Option<&str>) -> Result<Arc<Route>> {
        loop {
            if let Some(route) = self.router.choose(self.name, self.function, once) {
                return Ok(route);
            }
            self.pause().await?;
        }
    }

    /// Waits for a step of an attempt.
    pub(super) async fn step<T>(
        &mut self,
        route: &Route,
        step: impl Future<Output = T>,
    ) -> Result<T> {
        if route.was_served() {
            return self.in_time(step).await;
        }
        let checked = self.router.checking_members(route.function(), step);
        self.in_time(checked).await?.map_err(|error| self.abort(error))
    }

    /// Returns true if an earlier attempt may have been applied, or may still be.
    pub(super) const fn is_in_doubt(&self) -> bool {
        self.retries.is_in_doubt()
    }

    /// Records the progress of an attempt.
    pub(super) fn report(&mut self, progress: Event) {
        let action = self.retries.handle(progress);
        debug_assert!(matches!(action, Action::Continue), "{action:?}");
    }

    /// Ends an attempt. Returns its value, or `None` when the next attempt is due.
    pub(super) async fn conclude<T>(
        &mut self,
        route: &Route,
        result: Result<T, Setback>,
    ) -> Result<Option<T>> {
        if !matches!(result, Err(Setback::NoNode)) {
            self.router.mark_served(route);
        }
        let mut event = match result {
            Ok(value) => return Ok(Some(value)),
            Err(setback) => Event::Setback(setback),
        };
        loop {
            event = match self.handle(event)? {
                Action::CheckName => self.check_name(route).await?,
                Action::Pause => return self.pause().await.map(|()| None),
                _ => return Ok(None),
            };
        }
    }

    /// Ends the request for this reason, and returns its error.
    pub(super) fn abort(&mut self, error: Error) -> Error {
        self.handle(Event::Aborted(error)).expect_err("an abort ends the request")
    }

    async fn check_name(&mut self, route: &Route) -> Result<Event> {
        let last = self.retries.last_error().cloned();
        let check = self.router.check_name(self.name, self.function, route, last);
        Ok(self.in_time(check).await?.map_or_else(Event::Aborted, Event::NameChecked))
    }

    async fn pause(&mut self) -> Result<()> {
        if self.in_time(self.router.clock.sleep(TICK)).await? {
            return Ok(());
        }
        Err(self.abort(Error::unavailable("this node has shut down; nothing changed")))
    }

    async fn in_time<T>(&mut self, work: impl Future<Output = T>) -> Result<T> {
        let mut work = pin!(work);
        loop {
            if let Some(output) = before(&mut self.timeout, &mut work).await {
                return Ok(output);
            }
            if let Action::Extend(time) = self.handle(Event::Timeout)? {
                self.timeout = self.router.clock.sleep(time).boxed();
            }
        }
    }

    /// Passes an event to the core, and returns the error if that ends the request.
    fn handle(&mut self, event: Event) -> Result<Action> {
        match self.retries.handle(event) {
            Action::Fail(error) => Err(error),
            Action::FailUnconfirmed if self.function == Function::Read => {
                Err(self.router.unconfirmed(self.name))
            }
            Action::FailUnconfirmed | Action::FailUnanswered => {
                Err(self.router.unanswered(self.name, self.function))
            }
            action => Ok(action),
        }
    }
}
