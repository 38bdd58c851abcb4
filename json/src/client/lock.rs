//! Takes, renews and releases a lock (JSON-23).

mod waiters;

use std::{
    fmt,
    future::pending,
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{FutureExt, StreamExt, future::maybe_done, stream::FuturesUnordered};
use serde::Deserialize;

use self::waiters::Waiter;
pub(super) use self::waiters::Waiters;
use super::{Client, lines, new_request, parse, write::Write};
use crate::{
    arguments::Arguments,
    convert::Object,
    error::{Error, ErrorKind, Reason, Result},
    operations::{LOCK_TTL, PROVISIONAL_TTL, Verb},
    wait::{SECOND, TICK, before, lock},
    wire::{Request, Stage, WriteId},
};

/// The timeout of one attempt at a renewal. Further attempts start before it is over.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(3);

/// A `Lock` on other nodes. Clients and members wait for it in one queue.
///
/// # Examples
/// ```
/// # async fn reindex(_: u64) {}
/// # async fn example(client: mosaik::json::Client) -> Result<(), mosaik::json::Error> {
/// let lease = client.lock("reindex").acquire().await?;
/// tokio::select! {
///     () = reindex(lease.token()) => lease.release().await,
///     lost = lease.keep() => Err(lost),
/// }
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Lock {
    client: Client,
    name: String,
    ttl: Duration,
}

/// Holds a [`Lock`] for its TTL. **Only [`keep`](Self::keep) renews it.**
///
/// If it is dropped without [`release`](Self::release), others wait until the TTL is over.
#[must_use = "the lock is lost unless `keep` runs"]
pub struct Lease {
    lock: Lock,
    token: u64,
    until: Until,
}

/// The uptime of this node before which a claim cannot expire. `None` once it is released or lost.
type Until = Arc<Mutex<Option<Duration>>>;

/// Where a claim is in the queue of its lock.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Holding,
    Waiting,
    Gone,
}

/// The response to `lock` or `renew`.
#[derive(Deserialize)]
struct Claimed {
    #[serde(default)]
    token: u64,
    #[serde(default)]
    waiting: bool,
    /// The other claims that were renewed, and still wait.
    #[serde(default)]
    renewed: Vec<u64>,
}

impl Client {
    /// Returns a [`remote::Lock`](Lock). It sends nothing yet.
    pub fn lock(&self, name: impl Into<String>) -> Lock {
        Lock { client: self.clone(), name: name.into(), ttl: LOCK_TTL }
    }

    /// Like [`request_one`](Self::request_one) with the operation `lock`, for a caller that can go away.
    ///
    /// # Cancel safety
    /// If the future is dropped, the request can delay later ones by 10 s, and rarely by its TTL. To withdraw
    /// it instead, let `cancelled` resolve, and await the result.
    ///
    /// # Errors
    /// As for `request_one`, and [`ErrorKind::Conflict`] after a cancellation.
    #[doc(hidden)]
    pub async fn request_lock(
        &self,
        name: &str,
        arguments: &str,
        cancelled: impl Future,
    ) -> Result<String> {
        let request = &new_request(name, Verb::Lock.name(), arguments)?;
        let mut cancelled = pin!(maybe_done(cancelled.map(drop)));
        // Invalid arguments are left for the service to report.
        let millis = |field| Arguments::parse(&request.arguments).ok()?.millis(field).ok()?;
        let lock = self.lock(name).with_ttl(millis("ttl_ms").unwrap_or(LOCK_TTL));
        let lease = match millis("wait_ms").filter(|wait| !wait.is_zero()) {
            Some(wait) => {
                let stop = before(&mut cancelled, self.router.clock.sleep(wait));
                lock.wait_in_queue(request, stop).await?
            }
            None => lock.take_if_free(request).await?,
        };
        let lease = lease
            .ok_or_else(|| Error::new(ErrorKind::Conflict, "the lock is taken; nothing changed"))?;
        // A repetition with the same key may have been given this lease.
        if !self.has_key() && cancelled.now_or_never().is_some() {
            lease.release().await?;
            return Err(Error::new(ErrorKind::Conflict, "the request was cancelled"));
        }
        let line = Object::of("token", &lease.token);
        line.with("remaining_ms", &lease.remaining().as_millis()).finish()
    }
}

impl Lock {
    /// Sets for how long a holder may be out of contact, from a second to a day. The default
    /// is 10 s. It is also the time after which the lock of a crashed client is free. A waiter loses its
    /// place after this time too, or after 10 s if that is less.
    #[must_use]
    pub const fn with_ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Waits for the lock.
    ///
    /// # Cancel safety
    /// If the future is dropped, the request can delay later ones by 10 s, and rarely by its TTL.
    /// [`acquire_until`](Self::acquire_until) withdraws it.
    ///
    /// # Errors
    /// [`ErrorKind::Unavailable`] if there is no node or no quorum for the client's timeout, and
    /// [`ErrorKind::Full`] if the lock has 1,000 waiters. The caller holds nothing then.
    pub async fn acquire(&self) -> Result<Lease> {
        loop {
            if let Some(lease) = self.acquire_until(pending::<()>()).await? {
                return Ok(lease);
            }
        }
    }

    /// Waits for the lock, or returns `None` if `stop` resolves first.
    ///
    /// # Errors
    /// As [`acquire`](Self::acquire).
    pub async fn acquire_until(&self, stop: impl Future) -> Result<Option<Lease>> {
        // The service only asks whether the client waits at all.
        self.wait_in_queue(&self.request(1)?, stop).await
    }

    /// Takes the lock, or returns `None` if another caller holds it or has asked for it first.
    ///
    /// # Errors
    /// As [`acquire`](Self::acquire). After [`ErrorKind::UnknownOutcome`], the lock may be taken for its TTL.
    pub async fn try_acquire(&self) -> Result<Option<Lease>> {
        self.take_if_free(&self.request(0)?).await
    }

    fn request(&self, wait_ms: u64) -> Result<Request> {
        let ttl_ms = self.ttl.as_nanos().div_ceil(1_000_000);
        let arguments = Object::of("ttl_ms", &ttl_ms).with("wait_ms", &wait_ms).finish()?;
        new_request(&self.name, Verb::Lock.name(), &arguments)
    }

    async fn take_if_free(&self, request: &Request) -> Result<Option<Lease>> {
        match self.submit(request, &self.client.new_id()).await? {
            Some((lease, Place::Waiting)) => {
                lease.withdraw().await;
                Ok(None)
            }
            Some((lease, place)) if lease.wait_for_turn(place).await? => self.grant(lease).await,
            _ => Ok(None),
        }
    }

    async fn wait_in_queue(&self, request: &Request, stop: impl Future) -> Result<Option<Lease>> {
        let mut stop = pin!(stop.map(drop));
        let mut id = self.client.new_id();
        loop {
            match self.submit(request, &id).await {
                Ok(Some((lease, place))) => {
                    let Some(holds) = before(&mut stop, lease.wait_for_turn(place)).await else {
                        lease.withdraw().await;
                        return Ok(None);
                    };
                    if holds? && let Some(lease) = self.grant(lease).await? {
                        return Ok(Some(lease));
                    }
                    id = self.client.new_id();
                }
                Ok(None) => id = self.client.new_id(),
                Err(error) if error.kind() == ErrorKind::UnknownOutcome => id.is_repeated = true,
                Err(error) => return Err(error),
            }
            if before(&mut stop, self.client.router.clock.sleep(TICK)).await.is_none() {
                return Ok(None);
            }
        }
    }

    /// Adds the claim with this id, or finds it. Returns `None` if it has ended or was refused.
    async fn submit(&self, request: &Request, id: &WriteId) -> Result<Option<(Lease, Place)>> {
        let sent = self.client.uptime();
        let (line, is_provisional) =
            match self.client.write_with_id(&self.name, Verb::Lock, request, id).await {
                Ok(response) => response,
                Err(error) if error.kind() != ErrorKind::Conflict => {
                    return Err(explain_refusal(error));
                }
                Err(_) if self.client.has_key() => return Err(key_is_spent()),
                Err(_) => return Ok(None),
            };
        let claimed: Claimed = parse(&line)?;
        let ttl = if is_provisional { self.ttl.min(PROVISIONAL_TTL) } else { self.ttl };
        // The claim of an earlier request has an unknown age, and needs a renewal.
        let until = if id.is_chosen || id.is_repeated { sent } else { sent.saturating_add(ttl) };
        let lease = Lease {
            lock: self.clone().with_ttl(ttl),
            token: claimed.token,
            until: Arc::new(Mutex::new(Some(until))),
        };
        Ok(Some((lease, claimed.place())))
    }

    /// LOCK-11: gives a claim that holds the lock its whole TTL. Returns `None` if it has ended.
    async fn grant(&self, mut lease: Lease) -> Result<Option<Lease>> {
        if lease.lock.ttl == self.ttl && !self.client.has_key() {
            return Ok(Some(lease));
        }
        lease.lock.ttl = self.ttl;
        let ttl_ms = self.ttl.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX);
        let timeout = self.client.router.clock.sleep(self.client.timeout);
        let place = lease.renew(Some(Stage::Grant { ttl_ms }), None, timeout).await;
        if matches!(place, Ok(Place::Holding)) {
            return Ok(Some(lease));
        }
        lease.withdraw().await;
        place.map(|_| None)
    }
}

impl Lease {
    /// Returns the fencing token, which is higher than that of every earlier holder. A process can be
    /// paused at any moment, so have the protected resource reject tokens below the highest that it has
    /// seen, or use [`when_held`](crate::remote::Transaction::when_held).
    pub const fn token(&self) -> u64 {
        self.token
    }

    /// Returns the time before which the lease cannot expire, if all clocks run at the same rate. Time
    /// during which the host is suspended counts.
    pub fn remaining(&self) -> Duration {
        lock(&self.until).unwrap_or_default().saturating_sub(self.lock.client.uptime())
    }

    /// Renews the lease five times per TTL, and resolves when the protected work has to stop. Cancel safe.
    ///
    /// The error is [`ErrorKind::Unavailable`] if no renewal has succeeded and a quarter of the TTL
    /// [remains](Self::remaining), and [`ErrorKind::Conflict`] if the lock is lost already.
    pub async fn keep(&self) -> Error {
        let ttl = self.lock.ttl;
        loop {
            self.until_remaining(ttl * 4 / 5).await;
            match self.renew(None, None, self.until_remaining(ttl / 4)).await {
                Ok(Place::Holding) => {}
                Ok(Place::Waiting | Place::Gone) => {
                    *lock(&self.until) = None;
                    let why = "the lock is lost: it has expired, or was released or deleted";
                    return Error::new(ErrorKind::Conflict, why);
                }
                Err(error) => return error,
            }
        }
    }

    /// Releases the lock. Succeeds also if it was lost.
    ///
    /// # Errors
    /// As for [`request`](Client::request). The lock is then free when its TTL is over.
    pub async fn release(&self) -> Result<()> {
        *lock(&self.until) = None;
        let timeout = self.lock.client.router.clock.sleep(self.lock.client.timeout);
        self.send(Verb::Unlock, None, &[], timeout).await.map(drop)
    }

    /// Removes a claim that the caller was not given. If this fails, the TTL ends it.
    async fn withdraw(&self) {
        let client = &self.lock.client;
        // A repetition with the same key may have been granted the lock.
        let stage = client.has_key().then_some(Stage::Withdraw);
        let time = self.remaining().max(RENEWAL_TIMEOUT.min(self.lock.ttl)).min(client.timeout);
        _ = self.send(Verb::Unlock, stage, &[], client.router.clock.sleep(time)).await;
    }

    pub(crate) fn name(&self) -> &str {
        &self.lock.name
    }

    /// Returns true once the claim holds the lock with time left to keep it, and false if it has ended.
    async fn wait_for_turn(&self, mut place: Place) -> Result<bool> {
        let Lock { client, name, ttl } = &self.lock;
        let clock = &client.router.clock;
        let mut is_renewed = false;
        loop {
            match place {
                Place::Gone => return Ok(false),
                // The first request includes the search for a node.
                Place::Holding if is_renewed || self.remaining() > *ttl / 2 => return Ok(true),
                Place::Holding => {}
                Place::Waiting => {
                    let turn = async {
                        // The next renewal reports a failure that lasts.
                        if lines::wait_for_turn(client, name, Some(self.token)).await.is_err() {
                            clock.sleep(TICK).await;
                        }
                    };
                    if let Some(result) = before(turn, self.keep_waiting()).await {
                        place = result?;
                        is_renewed = true;
                        continue;
                    }
                }
            }
            place = self.renew(None, None, clock.sleep(client.timeout)).await?;
            is_renewed = true;
        }
    }

    /// LOCK-13: renews the claim, with the client's others, until a renewal finds that it no longer waits.
    async fn keep_waiting(&self) -> Result<Place> {
        let Lock { client, ttl, .. } = &self.lock;
        let waiter = Waiter::new(self);
        loop {
            self.until_remaining(*ttl * 2 / 3).await;
            let until = *lock(&self.until);
            // A renewal that hangs must not cost the others their places, or delay their errors.
            let turn = before(self.until_remaining(*ttl / 2), waiter.turn.lock()).await;
            if *lock(&self.until) != until {
                continue;
            }
            let timeout = client.router.clock.sleep(client.timeout);
            match self.renew(None, turn.as_ref().map(|_| &waiter), timeout).await? {
                Place::Waiting => {}
                place => return Ok(place),
            }
        }
    }

    /// Renews the claim, and with a `waiter` the others too.
    async fn renew(
        &self,
        stage: Option<Stage>,
        waiter: Option<&Waiter<'_>>,
        limit: impl Future,
    ) -> Result<Place> {
        let others = waiter.map(Waiter::others).unwrap_or_default();
        let (Some(claimed), sent) = self.send(Verb::Renew, stage, &others, limit).await? else {
            return Ok(Place::Gone);
        };
        extend(&self.until, sent.saturating_add(self.lock.ttl));
        if let Some(waiter) = waiter {
            waiter.on_renewed(&claimed.renewed, sent);
        }
        Ok(claimed.place())
    }

    /// Sends `renew` or `unlock` until one attempt is answered, and returns when that one began. Both can
    /// be repeated, so no attempt waits for an earlier one, whose node may be lost. The answer is `None`
    /// if the claim has ended.
    async fn send(
        &self,
        verb: Verb,
        stage: Option<Stage>,
        waiters: &[u64],
        limit: impl Future,
    ) -> Result<(Option<Claimed>, Duration)> {
        let Lock { client, name, ttl } = &self.lock;
        let client = &client.clone().with_timeout(RENEWAL_TIMEOUT);
        let request = &new_request(name, verb.name(), &Object::of("token", &self.token).finish()?)?;
        let attempt = || async move {
            let sent = client.uptime();
            let write = Write::new(verb, request).with_claims(stage, waiters.to_vec());
            match write.send(client, name).await {
                Ok(line) => Ok((Some(parse::<Claimed>(&line)?), sent)),
                Err(error) if is_gone(&error) => Ok((None, sent)),
                Err(error) => Err(error),
            }
        };
        let mut limit = pin!(limit.map(drop));
        let mut attempts = FuturesUnordered::new();
        let mut failure = None;
        loop {
            attempts.push(attempt());
            let answer = async {
                loop {
                    match attempts.next().await {
                        Some(Ok(answer)) => return answer,
                        Some(Err(error)) => failure = Some(error),
                        None => pending::<()>().await,
                    }
                }
            };
            let pause = async {
                client.router.clock.sleep((*ttl / 30).min(SECOND / 2)).await;
                // The timers of a node that has stopped resolve at once.
                if !client.router.clock.sleep(TICK).await {
                    pending::<()>().await;
                }
            };
            match before(&mut limit, before(pause, answer)).await {
                Some(Some(answer)) => return Ok(answer),
                Some(None) => {}
                None => return Err(unanswered(verb, failure.as_ref())),
            }
        }
    }

    /// Resolves when at most `time` remains, or the node has stopped.
    async fn until_remaining(&self, time: Duration) {
        let clock = &self.lock.client.router.clock;
        while self.remaining() > time {
            // Timers stand still while the host is suspended, but the lease does not.
            if !clock.sleep(self.remaining().saturating_sub(time).min(SECOND)).await {
                return;
            }
        }
    }
}

impl Claimed {
    const fn place(&self) -> Place {
        if self.waiting { Place::Waiting } else { Place::Holding }
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease")
            .field("name", &self.lock.name)
            .field("token", &self.token)
            .finish_non_exhaustive()
    }
}

fn extend(until: &Until, to: Duration) {
    // A release in between is final.
    if let Some(until) = &mut *lock(until) {
        *until = to.max(*until);
    }
}

fn key_is_spent() -> Error {
    let why = "the claim with this idempotency key has ended; use a new key; nothing changed";
    Error::new(ErrorKind::Conflict, why)
}

/// A name that has been served is unknown only after a `drop` (JSON-32).
fn is_gone(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Conflict | ErrorKind::NotFound | ErrorKind::UnknownName)
}

fn unanswered(verb: Verb, failure: Option<&Error>) -> Error {
    let cause = failure.map_or_else(String::new, |error| format!("; the last error was: {error}"));
    Error::unavailable(format_args!("no quorum has confirmed `{verb}` in time{cause}"))
}

/// A node with a reader handle serves no writes for a lock.
fn explain_refusal(error: Error) -> Error {
    let is_explained =
        error.is_shut_out() || error.has(Reason::MissingRight) || error.has(Reason::MemberRejected);
    if error.kind() != ErrorKind::NotPermitted || is_explained {
        return error;
    }
    error.with_hint("Clients can take a lock only if the service exposes a writer handle")
}
