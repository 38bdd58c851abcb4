//! The collection or stream behind each kind of created name.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, future::BoxFuture};
use mosaik_collections::{DeleteError, When};

use super::{AGED, Entry, LIMITED, Limits, Names, note};
use crate::{
    document::Document,
    error::{Error, Result},
    operations::Kind,
    resource::{Resource, write_error},
};

/// How long a `pub` waits for a member with subscribers, for room and then for its confirmation. One that has crashed would stall every
/// publisher until its connection times out, and its subscribers are told of a gap anyway.
const PUB_TIME: Duration = Duration::from_millis(300);

/// Limits a producer or a consumer to the peers that may join the store (JSON-34). Any other peer
/// could otherwise use a topic without being in an audience.
macro_rules! among_members {
    ($builder:expr, $store:expr, $zone:expr) => {{
        let mut builder = $builder;
        let checks = $store.member_checks().to_vec();
        if !checks.is_empty() {
            builder =
                builder.require(move |peer| mosaik_driver::internal::Check::all(&checks, peer));
        }
        for validator in $store.member_validators() {
            builder = builder.require_ticket(Arc::clone(validator));
        }
        match &$zone {
            Some(zone) => builder.in_zone(zone),
            None => builder,
        }
    }};
}

/// The handles of a name.
pub(crate) struct Opened {
    pub(crate) resources: Vec<Resource>,
    /// A topic has no collection.
    pub(crate) collection: Option<When>,
}

/// Returns the kind with this name, if it can be created.
pub(super) fn parse(kind: &str) -> Option<Kind> {
    Some(match kind {
        "map" => Kind::Map,
        "queue" => Kind::Queue,
        "log" => Kind::Log,
        "lock" => Kind::Lock,
        "topic" | "stream" => Kind::Stream,
        _ => return None,
    })
}

impl Names {
    /// Opens a name. That needs a quorum only if the local replica lacks its collection.
    pub(crate) async fn open(&self, name: &str, entry: &Entry) -> Result<Opened> {
        let store = &self.store;
        let (when, resource) = match kind_of(entry)? {
            Kind::Map => {
                let map = store.map::<String, Document>(name);
                map.enable_versions().await.map_err(Error::unavailable)?;
                (map.when().clone(), map.into())
            }
            Kind::Queue => {
                let queue = store.queue::<Document>(name).await.map_err(Error::unavailable)?;
                (queue.when().clone(), queue.into())
            }
            Kind::Log => {
                let log = store.log::<Document>(name).await.map_err(Error::unavailable)?;
                (log.when().clone(), log.into())
            }
            Kind::Lock => {
                let lock = store.lock(name);
                (lock.when().clone(), lock.into())
            }
            _ => return Ok(self.open_topic(name)),
        };
        Ok(Opened { resources: vec![resource], collection: Some(when) })
    }

    /// Opens the collection of a name, and returns a future that deletes it when it is polled.
    pub(super) async fn deletion(
        &self,
        name: &str,
        entry: &Entry,
    ) -> Result<BoxFuture<'static, Result<(), DeleteError>>> {
        let store = &self.store;
        Ok(match kind_of(entry)? {
            Kind::Map => store.map::<String, Document>(name).delete(),
            Kind::Queue => {
                store.queue::<Document>(name).await.map_err(Error::unavailable)?.delete()
            }
            Kind::Log => store.log::<Document>(name).await.map_err(Error::unavailable)?.delete(),
            Kind::Lock => store.lock(name).delete(),
            _ => async { Ok(()) }.boxed(),
        })
    }

    /// Sets those limits of a log that the `steps` so far have not set.
    pub(super) async fn limit_log(&self, name: &str, limits: Limits, steps: u64) -> Result<()> {
        // Opening the log of a name that was dropped meanwhile would create it again.
        self.is_listed(name)?.ok_or_else(|| Error::unavailable("it was dropped"))?;
        let log = self.store.log::<Document>(name).await.map_err(Error::unavailable)?;
        if let Some(age) = limits.age.filter(|_| steps & AGED == 0) {
            note(steps | AGED);
            log.set_max_age(age).await.map_err(write_error)?;
        }
        let Some(bytes) = limits.bytes else { return Ok(()) };
        note(steps | LIMITED);
        log.set_max_bytes(bytes).await.map(drop).map_err(write_error)
    }

    fn open_topic(&self, name: &str) -> Opened {
        // With the name alone, a creator could read any stream that this node may.
        let id = format!("mosaik.json/topic/{name}");
        let builder = self.streams.producer::<Document>().with_stream_id(id.as_str());
        // As in a broker, publishing does not depend on a subscriber.
        let builder = builder.online_when(|consumers| consumers.minimum_of(0));
        let builder = builder.with_lag_timeout(PUB_TIME);
        let producer = among_members!(builder, self.store, self.zone).build_or_existing();
        let streams = self.streams.clone();
        let store = self.store.clone();
        let zone = self.zone.clone();
        let tail = Resource::tail(move || {
            let builder = streams.consumer::<Document>().with_stream_id(id.as_str());
            among_members!(builder.with_own(true), store, zone).build()
        });
        Opened {
            resources: vec![Resource::producer(producer, Some(PUB_TIME)), tail],
            collection: None,
        }
    }
}

fn kind_of(entry: &Entry) -> Result<Kind> {
    let kind = &entry.kind;
    parse(kind).ok_or_else(|| {
        Error::unavailable(format_args!("this version of mosaik does not know the kind {kind}"))
    })
}
