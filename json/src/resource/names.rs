//! The names that clients create and drop at run time. See ADR 0046.
//!
//! One cell of the store lists them. Each change replaces its whole value on a condition, so the
//! limit and the kind of a name hold whichever members are asked at once.

mod kinds;
mod members;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture, lock::Mutex};
use mosaik_collections::{Cell, Store, Version, internal::Attempt};
use mosaik_driver::{Cbor, LocalNode, Network, streams::Streams};
use mosaik_proto::tickets::Zone;
use serde::{Deserialize, Serialize};

pub(crate) use self::kinds::Opened;
use self::members::Members;
use super::{Replica, Request, Resource, Write, once::no_response, read_error, write_error};
use crate::{
    arguments::Arguments,
    convert::Object,
    error::{Error, ErrorKind, Result},
    operations::{Kind, subsets::NamesWrite},
    wire::{self, MAX_NAMES, NAMES},
};

/// The time after which other members finish a drop.
const DROP_TIME: Duration = Duration::from_secs(3);

/// The steps of a `create` with an id, as bits of its note. Without any, its command was to list the name.
const LISTED: u64 = 1;
/// It has listed the name itself.
const NEW: u64 = 2;
/// It has set `max_bytes`.
const LIMITED: u64 = 4;
/// It has set `max_age_ms`, which comes before `max_bytes`.
const AGED: u64 = 8;

pub(crate) type Entries = BTreeMap<String, Entry>;

/// What the store records of a name. The name of this type is part of the cell's id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// Text, so that a member keeps the kinds of later versions.
    kind: String,
    /// Differs from that of every earlier entry of the name.
    stamp: u64,
    /// True from the start of a drop until its collection is deleted.
    pub(crate) is_dropping: bool,
}

/// The limits that a `create` gives a log.
#[derive(Clone, Copy)]
struct Limits {
    bytes: Option<u64>,
    age: Option<Duration>,
}

pub(crate) struct Names {
    store: Store,
    cell: Cell<Cbor<Entries>>,
    streams: Streams,
    zone: Option<Zone>,
    members: Members,
    clock: LocalNode,
    /// The names that the program itself exposes in the same `Api`.
    fixed: BTreeSet<String>,
    /// Held from reading the cell to replacing it, so that the requests of one node do not conflict.
    turn: Mutex<()>,
}

impl Resource {
    pub(crate) fn names(names: Arc<Names>) -> Self {
        Self::new(Kind::Names, "Names".into(), names.replica())
            .writes(move |verb, request| create_or_drop(Arc::clone(&names), verb, request))
    }

    /// Makes writes `Unavailable` until the flag is set.
    pub(crate) fn writable_after(mut self, flag: Arc<AtomicBool>) -> Self {
        let Some(convert) = self.write.take() else { return self };
        self.write = Some(Box::new(move |request| {
            let write = convert(request)?;
            let flag = Arc::clone(&flag);
            Ok(Box::pin(async move {
                if !flag.load(Ordering::Acquire) {
                    return Err(Error::unavailable(
                        "the serving node is starting; nothing changed",
                    ));
                }
                write.await
            }))
        }));
        self
    }
}

fn create_or_drop(names: Arc<Names>, verb: NamesWrite, request: &Request<'_>) -> Result<Write> {
    let arguments = &request.arguments;
    let name: String = arguments.required("name")?;
    wire::is_valid_name(&name).ok_or_else(|| arguments.invalid("name", wire::NAME_RULE))?;
    (name != NAMES).ok_or_else(|| arguments.invalid("name", "this name is reserved"))?;
    match verb {
        NamesWrite::Create => create(names, name, arguments),
        NamesWrite::Drop => Ok(async move { names.drop_name(&name).await }.boxed()),
    }
}

fn create(names: Arc<Names>, name: String, arguments: &Arguments<'_>) -> Result<Write> {
    let kind = kinds::parse(&arguments.required::<String>("kind")?)
        .ok_or_else(|| arguments.invalid("kind", "expected map, queue, log, lock or topic"))?;
    let given = ["max_bytes", "max_age_ms"].into_iter().find(|limit| arguments.has(limit));
    if let Some(limit) = given.filter(|_| kind != Kind::Log) {
        return Err(arguments.invalid(limit, "only a log has this limit"));
    }
    let limits =
        Limits { bytes: arguments.optional("max_bytes")?, age: arguments.lifetime("max_age_ms")? };
    (limits.bytes != Some(0))
        .ok_or_else(|| arguments.invalid("max_bytes", "expected at least 1"))?;
    Ok(async move { names.create(&name, kind, limits).await }.boxed())
}

impl Names {
    pub(crate) fn new(
        network: &Network,
        store: Store,
        zone: Option<Zone>,
        fixed: BTreeSet<String>,
    ) -> Self {
        Self {
            cell: store.cell(NAMES),
            streams: network.streams().clone(),
            members: Members::new(network, store.admin(), zone.clone()),
            store,
            zone,
            clock: network.local().clone(),
            fixed,
            turn: Mutex::new(()),
        }
    }

    pub(crate) const fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the entries of the local replica.
    pub(crate) fn entries(&self) -> Result<Entries> {
        Ok(self.cell.try_get().map_err(read_error::<()>)?.unwrap_or_default().0)
    }

    /// Resolves when the entries have changed after this call.
    pub(crate) fn changed(&self) -> BoxFuture<'static, Version> {
        self.cell.when().updated()
    }

    /// Returns whether a name exists, as a linearizable read.
    pub(crate) async fn exists(&self, name: &str) -> Result<bool> {
        self.replica().sync().await?;
        Ok(name == NAMES || self.is_listed(name)?)
    }

    /// Returns whether a name exists in the local replica. It may not be served yet.
    pub(crate) fn is_listed(&self, name: &str) -> Result<bool> {
        Ok(self.entries()?.get(name).is_some_and(|entry| !entry.is_dropping))
    }

    /// Finishes the drops of members that have crashed or lost their quorum. Never resolves.
    pub(crate) async fn finish_interrupted_drops(&self) {
        loop {
            let changed = self.changed();
            let mut dropping = self.entries().unwrap_or_default();
            dropping.retain(|_, entry| entry.is_dropping);
            if dropping.is_empty() {
                changed.await;
                continue;
            }
            self.store.when().online().await;
            self.clock.sleep(DROP_TIME).await;
            for (name, entry) in dropping {
                let finished = async {
                    match self.claim(&name, &entry).await? {
                        Some(claim) => self.finish_drop(&name, &claim).await,
                        None => Ok(()),
                    }
                };
                if let Err(error) = finished.await {
                    tracing::warn!(name, %error, "cannot finish dropping a name yet");
                }
            }
        }
    }

    /// JSON-30
    async fn create(&self, name: &str, kind: Kind, limits: Limits) -> Result<String> {
        self.replica().sync().await?;
        // JSON-39: no step of an earlier attempt is taken again, and none on a successor of the name.
        if let Some(applied) = Attempt::current().and_then(|attempt| attempt.take_applied())
            && (applied.note != 0 || applied.matched.ok_or_else(no_response)?)
        {
            let steps = if applied.note == 0 { LISTED | NEW } else { applied.note };
            let is_same = |entry: &Entry| !entry.is_dropping && entry.stamp < applied.version.0.0;
            if steps & LIMITED != 0 || !self.entries()?.get(name).is_some_and(is_same) {
                return created(steps);
            }
            return self.finish_create(name, limits, steps).await;
        }
        let turn = self.turn.lock().await;
        let is_new = loop {
            let entries = self.entries()?;
            match entries.get(name) {
                Some(entry) if entry.is_dropping => return Err(being_dropped(name)),
                Some(entry) if entry.kind == kind.to_string() => break false,
                Some(entry) => return Err(taken(name, format_args!("is a {}", entry.kind))),
                None => self.check_new(name, &entries)?,
            }
            let stamp = self.store.version().0.0;
            let entry = Entry { kind: kind.to_string(), stamp, is_dropping: false };
            if self.replace(entries, name, Some(entry)).await? {
                tracing::info!(name, %kind, "created a name");
                break true;
            }
        };
        drop(turn);
        self.finish_create(name, limits, if is_new { LISTED | NEW } else { LISTED }).await
    }

    /// Continues a `create` whose name is listed.
    async fn finish_create(&self, name: &str, limits: Limits, steps: u64) -> Result<String> {
        note(steps);
        if !self.members.wait_until_served(name, true).await {
            let why = format_args!("`{name}` exists, but is not served yet; repeat the request");
            return Err(Error::new(ErrorKind::UnknownOutcome, why));
        }
        if limits.bytes.is_some() || limits.age.is_some() {
            self.limit_log(name, limits, steps).await.map_err(|error| {
                let why = format_args!("`{name}` may lack its limit: {error}; repeat the request");
                Error::new(ErrorKind::UnknownOutcome, why)
            })?;
        }
        created(steps)
    }

    fn check_new(&self, name: &str, entries: &Entries) -> Result<()> {
        if self.fixed.contains(name) || self.members.is_served_by_others(name) {
            return Err(taken(name, "is exposed by a service"));
        }
        if entries.len() < MAX_NAMES {
            return Ok(());
        }
        let why = format_args!("the limit of {MAX_NAMES} names is reached; nothing changed");
        Err(Error::new(ErrorKind::Full, why))
    }

    /// JSON-31
    async fn drop_name(&self, name: &str) -> Result<String> {
        self.replica().sync().await?;
        let claim = loop {
            let Some(entry) = self.entries()?.remove(name) else {
                return Err(Error::not_found(format_args!("no name `{name}` was created")));
            };
            if entry.is_dropping {
                return Err(being_dropped(name));
            }
            if let Some(claim) = self.claim(name, &entry).await? {
                break claim;
            }
        };
        self.finish_drop(name, &claim).await.map_err(|_| {
            let why = format_args!("`{name}` was not dropped yet; the members will finish that");
            Error::new(ErrorKind::UnknownOutcome, why)
        })?;
        self.members.wait_until_served(name, false).await;
        Object::default().finish()
    }

    /// Makes this node the one that drops a name, and returns the new entry. Returns `None` if the
    /// name no longer has the `expected` one.
    async fn claim(&self, name: &str, expected: &Entry) -> Result<Option<Entry>> {
        let stamp = self.store.version().0.0.max(expected.stamp + 1);
        let claim = Entry { kind: expected.kind.clone(), stamp, is_dropping: true };
        Ok(self.exchange(name, expected, Some(&claim)).await?.then_some(claim))
    }

    /// Deletes the collection, and then the entry.
    ///
    /// This node can stall at any point, and must not delete a later collection of the name. So it
    /// gets its handle while the claim is its own. Whoever takes over deletes the collection after
    /// that, which makes this deletion void (COL-14).
    async fn finish_drop(&self, name: &str, claim: &Entry) -> Result<()> {
        let deletion = self.deletion(name, claim).await?;
        if self.entries()?.get(name) == Some(claim) {
            deletion.await.map_err(Error::unavailable)?;
            if self.exchange(name, claim, None).await? {
                tracing::info!(name, kind = claim.kind, "dropped a name");
                return Ok(());
            }
        }
        Err(Error::unavailable("another member has taken over"))
    }

    /// Changes the entry of a name. Returns false if it is not the `expected` one.
    async fn exchange(&self, name: &str, expected: &Entry, new: Option<&Entry>) -> Result<bool> {
        let _turn = self.turn.lock().await;
        loop {
            let entries = self.entries()?;
            if entries.get(name) != Some(expected) {
                return Ok(false);
            }
            if self.replace(entries, name, new.cloned()).await? {
                return Ok(true);
            }
        }
    }

    /// Changes the entry of a name. Returns false if any entry has changed since `old` was read.
    async fn replace(&self, old: Entries, name: &str, entry: Option<Entry>) -> Result<bool> {
        let mut new = old.clone();
        match entry {
            Some(entry) => new.insert(name.into(), entry),
            None => new.remove(name),
        };
        let [old, new] = [old, new].map(|entries| (!entries.is_empty()).then_some(Cbor(entries)));
        Ok(self.cell.compare_exchange(old, new).await.map_err(write_error)?.matched())
    }

    fn replica(&self) -> Replica {
        Replica::Raft(self.cell.admin(), self.cell.when().clone())
    }
}

/// Records these steps with the next write, if the request has an id.
fn note(steps: u64) {
    if let Some(attempt) = Attempt::current() {
        attempt.note(steps);
    }
}

fn created(steps: u64) -> Result<String> {
    Object::of("created", &(steps & NEW != 0)).finish()
}

fn being_dropped(name: &str) -> Error {
    Error::unavailable(format_args!("`{name}` is being dropped; nothing changed"))
}

fn taken(name: &str, why: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Conflict, format_args!("`{name}` {why} already; nothing changed"))
}
