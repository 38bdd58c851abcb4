//! Members as `mosaik serve` runs them, and clients that create, fill and drop names.

mod members;

use std::{collections::BTreeSet, pin::pin, sync::Mutex, time::Duration};

use futures_util::{
    FutureExt, TryStreamExt,
    future::{Either, join, select},
};
use mosaik_collections::Store;
use mosaik_json::{Api, Audience, Client, Error, ErrorKind, Kind};
use mosaik_proto::{
    internal::sorted::{SortedMap, sort},
    rng::Rng,
};
use serde::Deserialize;
use serde_json::json;

use self::members::Membership;
use super::{
    Draw,
    home::watch_outsider,
    json::{client, outcome},
    retry_adding,
};
use crate::{CheckError, Collection, Node, Outcome, Role, Rule, Workload, cluster::lock};

/// The first three hold items.
const KINDS: [Kind; 5] = [Kind::Map, Kind::Queue, Kind::Log, Kind::Lock, Kind::Stream];
/// The longest time for which a client tries to become a member.
const LONGEST_ATTEMPT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct NameUsers {
    store: String,
    pause: Duration,
    /// True if only the servers may be members, as with `--members`.
    limits_members: bool,
    /// The ids of all writes to each name, whatever kind it had. A restore can bring any of them back.
    items: Mutex<SortedMap<String, Vec<u64>>>,
}

/// A line of a map's `list`, a queue's `jobs` or a log's `read`.
#[derive(Deserialize)]
struct Line {
    value: Option<u64>,
    #[serde(default)]
    reset: bool,
}

impl Draw for NameUsers {
    const KIND: &str = "names";
    const IS_SINGLE: bool = true;

    fn draw(name: String, pause: Duration, rng: &mut Rng) -> Self {
        Self { store: name, pause, limits_members: rng.chance(500_000), items: Mutex::default() }
    }
}

impl Workload for NameUsers {
    async fn run(&self, node: Node) {
        if node.role() == Role::Server {
            self.serve(&node).await;
        } else {
            node.expect_progress();
            // One name lives long, and the other briefly.
            let names = join(self.use_names(&node, 40), self.use_names(&node, 4));
            join(names, self.try_to_join(&node)).await;
        }
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let client = self.client(&node);
        let names: Vec<_> = lock(&self.items).keys().cloned().collect();
        for name in names {
            // The read creates a name that is gone.
            let is_gone = || client.kind(&name).map(|kind| kind.is_err());
            retry_adding(&node, || self.read(&node, &client, &name), is_gone).await;
        }
        Ok(())
    }

    async fn intrude(&self, node: Node) {
        let client = client(&node);
        loop {
            node.next_operation(self.pause).await;
            if client.create(Kind::Map, "intruder").await.is_ok() {
                node.fail(Rule::Isolation, "an outsider has created a name");
            }
        }
    }

    fn kind(&self) -> &'static str {
        Self::KIND
    }

    fn collection(&self) -> Option<Collection> {
        Some(Collection::served(&self.store))
    }
}

impl NameUsers {
    /// Serves the store until the node has stopped, and an empty one after each deletion.
    async fn serve(&self, node: &Node) {
        if self.limits_members {
            // This fails only if the node has stopped.
            let _ = node.network().discovery().replace_ticket(Membership::ticket());
        }
        while self.serve_until_deleted(node).await {}
    }

    /// Returns false if the `Api` has ended for another reason.
    async fn serve_until_deleted(&self, node: &Node) -> bool {
        let mut config = node.config();
        if self.limits_members {
            config = config.require_ticket(Membership);
        }
        let store = <Store>::writer_with_config(node.network(), self.store.as_str(), config);
        let api = Api::new(node.network())
            .readers(Audience::anybody())
            .writers(Audience::anybody())
            .creators(Audience::anybody());
        let api = node.zone().iter().fold(api.with_store(&store), Api::in_zone);
        // A run that was closed at this instant has yet to drop its `Api`, which has the names.
        node.host().sleep(Duration::from_millis(1)).await;
        match api.serve() {
            Ok(serving) => {
                matches!(
                    select(pin!(serving), pin!(store.when().deleted())).await,
                    Either::Right(_)
                )
            }
            Err(error) => {
                node.fail(Rule::Progress, format_args!("cannot serve a store: {error}"));
                false
            }
        }
    }

    fn client(&self, node: &Node) -> Client {
        if self.limits_members {
            client(node).with_members(Audience::with_ticket(Membership))
        } else {
            client(node)
        }
    }

    /// Opens the store again and again on a client, which the network admits. It must get no replica.
    async fn try_to_join(&self, node: &Node) {
        if !self.limits_members {
            return;
        }
        loop {
            node.next_operation(self.pause).await;
            let name = self.store.as_str();
            let store = <Store>::reader_with_config(node.network(), name, node.config());
            let watch = watch_outsider(node, || store.is_online());
            select(pin!(watch), pin!(node.sleep_up_to(LONGEST_ATTEMPT))).await;
        }
    }

    /// Creates a name, uses it for about `lifetime` operations, drops it, and starts over.
    async fn use_names(&self, node: &Node, lifetime: u64) {
        let client = self.client(node);
        let mut rng = node.rng();
        let mut name = self.new_name();
        loop {
            node.next_operation(self.pause).await;
            let kind = KINDS[rng.below(KINDS.len() as u64) as usize];
            let created = create(&client, &name, kind).await;
            node.note_outcome(outcome(node, &created));
            let Ok(kind) = created else { continue };
            while rng.below(lifetime) > 0 && KINDS[..3].contains(&kind) {
                node.next_operation(self.pause).await;
                if !self.write(node, &client, &name, kind).await {
                    break;
                }
            }
            if let Err(error) = self.read(node, &client, &name).await {
                node.note_error(error);
            }
            // A drop without a result can still happen, and would take later writes with it.
            if self.drop_name(node, &client, &name).await == Outcome::Unknown {
                name = self.new_name();
            }
        }
    }

    fn new_name(&self) -> String {
        let items = &mut *lock(&self.items);
        let name = format!("{}.{}", self.store, items.len());
        items.insert(name.clone(), Vec::new());
        name
    }

    /// Returns false if the name is gone or has another kind, as after a restore.
    async fn write(&self, node: &Node, client: &Client, name: &str, kind: Kind) -> bool {
        let write = node.begin_write();
        let id = write.id();
        lock(&self.items).entry(name.into()).or_default().push(id);
        let (operation, arguments) = match kind {
            Kind::Map => ("put", json!({ "key": id.to_string(), "value": id })),
            Kind::Queue => ("push", json!({ "value": id })),
            _ => ("append", json!({ "value": id })),
        };
        let result = client.request_one(name, operation, &arguments.to_string()).await;
        write.finish(outcome(node, &result));
        !result
            .is_err_and(|error| matches!(error.kind(), ErrorKind::UnknownName | ErrorKind::Invalid))
    }

    async fn drop_name(&self, node: &Node, client: &Client, name: &str) -> Outcome {
        let removals: Vec<_> =
            self.ids(name).into_iter().map(|id| node.begin_removal(id)).collect();
        let outcome = outcome(node, &client.drop_name(name).await);
        for removal in removals {
            removal.finish(outcome);
        }
        outcome
    }

    /// Checks every item that was ever written to a name. A name that is gone is created, and so is empty.
    async fn read(&self, node: &Node, client: &Client, name: &str) -> Result<(), Error> {
        let reads: Vec<_> = self.ids(name).into_iter().map(|id| (id, node.begin_read())).collect();
        let mut found = match create(client, name, Kind::Map).await? {
            Kind::Map => values(client, name, "list", json!({})).await?,
            Kind::Queue => values(client, name, "jobs", json!({ "limit": 10_000 })).await?,
            Kind::Log => values(client, name, "read", json!({})).await?,
            _ => Vec::new(),
        };
        sort(&mut found);
        let written = BTreeSet::from_iter(self.ids(name));
        let is_repeated = found.windows(2).any(|pair| pair[0] == pair[1]);
        if is_repeated || !found.iter().all(|id| written.contains(id)) {
            node.fail(Rule::Durability, format_args!("{name} has {found:?} of {written:?}"));
        }
        for (id, read) in reads {
            read.check_item(id, found.binary_search(&id).is_ok());
        }
        Ok(())
    }

    fn ids(&self, name: &str) -> Vec<u64> {
        lock(&self.items).get(name).cloned().unwrap_or_default()
    }
}

/// Creates a name, unless it exists with another kind. Returns the kind that it has.
async fn create(client: &Client, name: &str, wanted: Kind) -> Result<Kind, Error> {
    let mut others = KINDS.into_iter().filter(|kind| *kind != wanted);
    let mut kind = wanted;
    loop {
        match client.create(kind, name).await {
            Ok(_) => return Ok(kind),
            Err(error) if error.kind() == ErrorKind::Conflict => {
                kind = others.next().ok_or(error)?
            }
            Err(error) => return Err(error),
        }
    }
}

async fn values(
    client: &Client,
    name: &str,
    operation: &str,
    arguments: serde_json::Value,
) -> Result<Vec<u64>, Error> {
    let mut lines = client.stream_as::<Line, _>(name, operation, &arguments).await?;
    let mut ids = Vec::new();
    while let Some(line) = lines.try_next().await? {
        if line.reset {
            ids.clear();
        }
        ids.extend(line.value);
    }
    Ok(ids)
}
