//! The operations of `Lock`. A client's claim is replicated, so any node can renew it (JSON-23).

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt, stream};
use mosaik_collections::{
    Exchange, Lock,
    internal::{Attempt, ClientClaim, ClientClaims, Reopenable},
};
use mosaik_proto::PeerId;

use super::{Line, Replica, Request, Resource, Response, Write, versioned, write_error};
use crate::{
    convert::Object,
    error::{Error, ErrorKind, Result},
    operations::{
        Kind, LOCK_TTL, PROVISIONAL_TTL, Verb,
        subsets::{LockRead, LockWrite},
    },
    wire::Stage,
};

/// A shorter TTL would not outlast the change of a leader.
const TTL_MS_MIN: u128 = 1_000;
/// A day. A lock whose holder has crashed stays taken for this long.
const TTL_MS_MAX: u128 = 86_400_000;
/// The number of waiters at which a lock refuses further clients.
const WAITERS: usize = 1_000;

impl<const W: bool> From<Lock<W>> for Resource {
    fn from(lock: Lock<W>) -> Self {
        let claims = lock.client_claims();
        let resource = Self::new(Kind::Lock, "Lock".into(), replica(&lock))
            .reopens(lock.clone(), Lock::reopen)
            .reads(move |LockRead::Get, _| {
                let state = Object::of("holder", &lock.try_holder().map_err(Error::unavailable)?)
                    .with("waiters", &lock.try_waiters().map_err(Error::unavailable)?)
                    .with_some("token", lock.client_token());
                Response::one(Object::default().with_json("value", &state.finish()?))
            });
        let Some(claims) = claims else { return resource };
        let written = claims.clone();
        let mut resource = resource
            .writes(move |verb, request| any_write(written.clone(), verb, request))
            .in_transactions(Arc::new(claims.clone()));
        let held = claims.lock().clone();
        resource.is_forced = Some(Box::new(move |request| {
            Ok(request.verb == Verb::Unlock
                && held.client_token() == request.arguments.optional("token")?
                && held.try_holder() != Ok(Some(request.caller.id())))
        }));
        resource.wait = Some(Box::new(move |_, token| wait(claims.clone(), token.unwrap_or(0))));
        resource
    }
}

fn replica<const W: bool>(lock: &Lock<W>) -> Replica {
    Replica::Raft(lock.admin(), lock.when().clone())
}

fn any_write(claims: ClientClaims, verb: LockWrite, request: &Request<'_>) -> Result<Write> {
    let arguments = &request.arguments;
    Ok(match verb {
        LockWrite::Lock => {
            let ttl = checked(arguments.millis("ttl_ms")?.unwrap_or(LOCK_TTL))?;
            let waits = !arguments.wait()?.is_zero();
            let client = request.caller.id();
            match &request.header.id {
                Some(id) => submit_provisional(claims, id.hash(), client, ttl).boxed(),
                None => submit(claims, client, ttl, waits).boxed(),
            }
        }
        LockWrite::Renew => {
            let ttl = match request.header.stage {
                Some(Stage::Grant { ttl_ms }) => Some(checked(Duration::from_millis(ttl_ms))?),
                _ => None,
            };
            renew(claims, arguments.required("token")?, ttl, request.header.waiters.clone()).boxed()
        }
        LockWrite::Unlock => {
            unlock(claims, arguments.required("token")?, request.header.stage).boxed()
        }
    })
}

fn checked(ttl: Duration) -> Result<Duration> {
    if (TTL_MS_MIN..=TTL_MS_MAX).contains(&ttl.as_millis()) {
        return Ok(ttl);
    }
    Err(Error::invalid("ttl_ms", format_args!("must be from {TTL_MS_MIN} to {TTL_MS_MAX}")))
}

/// Adds a claim with an id. Only its client may remove it, because another node may have told that
/// client that it holds the lock.
async fn submit_provisional(
    claims: ClientClaims,
    id: [u8; 16],
    client: PeerId,
    ttl: Duration,
) -> Result<String> {
    // JSON-44: the claim has the id of its record, which may be that of a token.
    let id = Attempt::current().map_or(id, |attempt| attempt.id());
    if claims.find_id(id).is_none() {
        check_waiters(&claims)?;
    }
    claims.submit_id(id, client, ttl.min(PROVISIONAL_TTL)).await.map_err(write_error)?;
    let claim = claims.find_id(id).ok_or_else(not_held)?;
    claimed(&claim, !claim.is_first())
}

/// Adds a claim without an id. It stays behind the holder only if its client waits.
async fn submit(
    claims: ClientClaims,
    client: PeerId,
    ttl: Duration,
    waits: bool,
) -> Result<String> {
    check_waiters(&claims)?;
    let token = claims.submit(client, ttl).await.map_err(write_error)?.0.0;
    let claim = claims.find(token).ok_or_else(|| {
        Error::unavailable("the serving node was too slow for the lock's TTL; nothing changed")
    })?;
    let is_waiting = !claim.is_first();
    if is_waiting && !waits {
        // If this fails, the TTL ends the claim.
        let _ = claim.release().await;
        return Err(Error::new(ErrorKind::Conflict, "the lock is taken; nothing changed"));
    }
    claimed(&claim, is_waiting)
}

fn check_waiters(claims: &ClientClaims) -> Result<()> {
    if claims.lock().try_waiters().is_ok_and(|waiters| waiters >= WAITERS) {
        let why =
            format_args!("the lock has {WAITERS} waiters, which is the limit; nothing changed");
        return Err(Error::new(ErrorKind::Full, why));
    }
    Ok(())
}

fn claimed(claim: &ClientClaim, is_waiting: bool) -> Result<String> {
    Object::of("token", &claim.token()).with_some("waiting", is_waiting.then_some(true)).finish()
}

async fn renew(
    claims: ClientClaims,
    token: u64,
    granted_ttl: Option<Duration>,
    waiters: Vec<u64>,
) -> Result<String> {
    let claim = find(&claims, token).await?;
    let others = Vec::from_iter(waiters.iter().take(WAITERS).filter_map(|it| claims.find(*it)));
    let renewal = granted_ttl.map_or_else(|| claim.renew(&others), |ttl| claim.grant(ttl));
    let line = held(renewal.await.map_err(write_error)?)?;
    // LOCK-13: a claim that is left out sends its own renewal, and so learns what has become of it.
    let renewed =
        Vec::from_iter(others.iter().filter(|it| it.is_waiting()).map(ClientClaim::token));
    let line = line.with_some("renewed", (!renewed.is_empty()).then_some(renewed));
    line.with_some("waiting", (!claim.is_first()).then_some(true)).finish()
}

async fn unlock(claims: ClientClaims, token: u64, stage: Option<Stage>) -> Result<String> {
    let withdraws = matches!(stage, Some(Stage::Withdraw));
    let found = find(&claims, token).await;
    if !withdraws && let Some(release) = claims.release_revoked(token) {
        return versioned(release.await.map_err(write_error)?)?.finish();
    }
    let claim = found?;
    let removal = if withdraws { claim.withdraw() } else { claim.release() };
    held(removal.await.map_err(write_error)?)?.finish()
}

fn held(exchange: Exchange) -> Result<Object> {
    if exchange.matched() { versioned(exchange.version()) } else { Err(not_held()) }
}

async fn find(claims: &ClientClaims, token: u64) -> Result<ClientClaim> {
    if let Some(claim) = claims.find(token) {
        return Ok(claim);
    }
    // Another node may have just added it.
    replica(claims.lock()).sync().await?;
    claims.find(token).ok_or_else(not_held)
}

pub(super) fn not_held() -> Error {
    let why = "this token does not hold the lock: it has expired or was released; nothing changed";
    Error::new(ErrorKind::Conflict, why)
}

/// Responds with a line once no claim is ahead of this token.
fn wait(claims: ClientClaims, token: u64) -> Response {
    let turn = stream::once(async move {
        let lock = claims.lock();
        loop {
            let updated = claims.changed();
            let moved = claims.find(token).map(|claim| (claim.moved(), claim));
            if lock.version().0.0 >= token && !claims.is_held_before(token) {
                return Line(Object::default().finish(), None);
            }
            match moved {
                // Asked after the listener exists, which a claim that has ended would not wake.
                Some((moved, claim)) if claim.is_waiting() => moved.await,
                _ => updated.await,
            }
        }
    });
    Response::following(None, turn.chain(stream::pending()))
}
