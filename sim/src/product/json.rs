//! A service with a JSON `Api`, and its clients (`docs/reference/guarantees.md#json-access`).

mod follower;
mod topic;

use std::{sync::Arc, time::Duration};

use futures_util::{TryStreamExt, future::join};
use mosaik_collections::{Log, Map};
use mosaik_json::{Api, Audience, Client, Error, Resource};
use mosaik_proto::rng::Rng;
use serde::Deserialize;
use serde_json::json;

use self::{follower::Follower, topic::Topic};
use super::{
    Draw,
    home::{Home, PART, open_part},
    processes::running_time,
    retry,
};
use crate::{CheckError, Collection, Node, Outcome, Role, Rule, Workload};

/// The timeout of `mosaik http`.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The servers expose a collection and a stream. The clients write, read and follow both.
#[derive(Debug)]
pub(super) struct JsonUsers {
    home: Home,
    shape: Shape,
    pause: Duration,
    topic: Arc<Topic>,
}

/// The kind of the collection. Its keys or events are the ids of the writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    Map,
    Log,
}

/// A line of a log's `read`, or the result of its `append`.
#[derive(Deserialize)]
struct LogLine {
    offset: Option<u64>,
    value: Option<u64>,
    #[serde(default)]
    reset: bool,
}

impl Draw for JsonUsers {
    const KIND: &str = "json";

    fn draw(name: String, pause: Duration, rng: &mut Rng) -> Self {
        let topic = Arc::new(Topic::new(format!("{name}.events")));
        let shape = if rng.chance(600_000) { Shape::Map } else { Shape::Log };
        Self { home: Home::draw(name, rng), shape, pause, topic }
    }
}

impl Workload for JsonUsers {
    async fn run(&self, node: Node) {
        if node.role() == Role::Server {
            self.serve(&node).await;
        } else {
            join(self.use_collection(&node), self.topic.publish(&node, self.pause)).await;
        }
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let client = client(&node);
        retry(&node, || self.read_all(&node, &client)).await;
        if node.role() == Role::Server && self.shape == Shape::Map {
            self.read_own_writes_elsewhere(&node).await;
        }
        // The followers' last deadlines pass.
        running_time(&node, follower::REPORT_TIME).await;
        Ok(())
    }

    async fn intrude(&self, node: Node) {
        let client = client(&node);
        loop {
            node.next_operation(self.pause).await;
            if client.kind(&self.home.name).await.is_ok() {
                node.fail(Rule::Isolation, "an outsider has received a response");
            }
        }
    }

    fn kind(&self) -> &'static str {
        Self::KIND
    }

    fn collection(&self) -> Option<Collection> {
        Some(self.home.collection())
    }
}

impl JsonUsers {
    async fn serve(&self, node: &Node) {
        let api =
            Api::new(node.network()).readers(Audience::anybody()).writers(Audience::anybody());
        let api = node.zone().iter().fold(api, Api::in_zone);
        let api = api.with(&self.home.name, self.open(node).await);
        // A run that was closed at this instant has yet to drop its `Api`, which has the names.
        node.host().sleep(Duration::from_millis(1)).await;
        match self.topic.expose(node, api).serve() {
            Ok(serving) => serving.await,
            Err(error) => {
                node.fail(Rule::Progress, format_args!("the names cannot be served: {error}"))
            }
        }
    }

    async fn open(&self, node: &Node) -> Resource {
        if self.shape == Shape::Map {
            return self.open_map(node).into();
        }
        match self.home.store(node) {
            Some(store) => open_part(node, &store, || store.log::<u64>(PART)).await.into(),
            None => {
                let name = self.home.name.as_str();
                Log::<u64>::writer_with_config(node.network(), name, node.config()).into()
            }
        }
    }

    fn open_map(&self, node: &Node) -> Map<u64, u64> {
        match self.home.store(node) {
            Some(store) => store.map(PART),
            None => {
                let name = self.home.name.as_str();
                Map::<u64, u64>::writer_with_config(node.network(), name, node.config())
            }
        }
    }

    /// Reads a write through each voter as soon as it is acknowledged, when a follower has yet to hear of
    /// the commit. A client's own writes cannot show that: their node has applied them.
    async fn read_own_writes_elsewhere(&self, node: &Node) {
        let map = self.open_map(node);
        for voter in &map.admin().status().voters {
            let client = client(node).with_members(Audience::only(voter.replica.peer));
            // The read must not have to wait for a connection.
            if client.kind(&self.home.name).await.is_err() {
                continue;
            }
            let write = node.begin_write();
            let id = write.id();
            write.finish(&map.insert(id, id).await);
            self.get(node, &client, id).await;
        }
    }

    async fn use_collection(&self, node: &Node) {
        node.expect_progress();
        let client = client(node);
        let follower = Follower::start(node, &self.home.name, self.shape);
        let mut rng = node.rng();
        // The keys that this process has tried to insert, and not to remove.
        let mut keys: Vec<Inserted> = Vec::new();
        loop {
            node.next_operation(self.pause).await;
            let key = (!keys.is_empty()).then(|| rng.below(keys.len() as u64) as usize);
            match (rng.below(10), key.filter(|_| self.shape == Shape::Map)) {
                (0, _) => {
                    if let Err(error) = self.read_all(node, &client).await {
                        node.note_error(error);
                    }
                }
                (1..=3, Some(_)) => self.get(node, &client, keys[keys.len() - 1].id).await,
                (4, Some(at)) => self.remove(node, &client, &follower, keys.remove(at)).await,
                _ => keys.push(self.insert(node, &client, &follower).await),
            }
        }
    }

    async fn insert(&self, node: &Node, client: &Client, follower: &Follower) -> Inserted {
        let name = &self.home.name;
        let position = follower.position();
        let request = node.begin_read();
        let write = node.begin_write();
        let id = write.id();
        let result = match self.shape {
            Shape::Map => client.map::<u64, u64>(name).put(&id, &id).await.map(|()| None),
            Shape::Log => {
                let line =
                    client.request_as::<LogLine>(name, "append", &json!({ "value": id })).await;
                line.map(|line| line.offset)
            }
        };
        write.finish(outcome(node, &result));
        let is_acknowledged = result.is_ok();
        if let Ok(offset) = result {
            follower.expect(position, id, true);
            if let Some(offset) = offset {
                request.check_token(offset);
            }
        }
        Inserted { id, is_acknowledged }
    }

    async fn remove(&self, node: &Node, client: &Client, follower: &Follower, item: Inserted) {
        let Inserted { id, is_acknowledged } = item;
        // An insert without a result may still take effect after the removal.
        let position = follower.position().filter(|_| is_acknowledged || follower.has(id));
        let removal = node.begin_removal(id);
        let result = client.map::<u64, u64>(&self.home.name).del(&id).await;
        removal.finish(outcome(node, &result));
        if result.is_ok() {
            follower.expect(position, id, false);
        }
    }

    async fn get(&self, node: &Node, client: &Client, id: u64) {
        let read = node.begin_read();
        match client.map::<u64, u64>(&self.home.name).get(&id).await {
            Ok(value) => read.check_item(id, value.is_some()),
            Err(error) => node.note_error(error),
        }
    }

    async fn read_all(&self, node: &Node, client: &Client) -> Result<(), Error> {
        let name = &self.home.name;
        let read = node.begin_read();
        let mut ids = Vec::new();
        match self.shape {
            Shape::Map => {
                let entries = client.map::<u64, u64>(name).list().await?;
                ids = entries.map_ok(|(id, _)| id).try_collect().await?;
            }
            Shape::Log => {
                let mut lines = client.stream_as::<LogLine, _>(name, "read", &json!({})).await?;
                while let Some(line) = lines.try_next().await? {
                    if line.reset {
                        ids.clear();
                    }
                    ids.extend(line.value);
                }
            }
        }
        read.check_content(ids);
        Ok(())
    }
}

/// Returns a client that makes its own choice of a node, as another process would.
pub(super) fn client(node: &Node) -> Client {
    node.zone().iter().fold(Client::new(node.network()).with_timeout(TIMEOUT), Client::in_zone)
}

/// Notes the error of a write, and returns its outcome.
pub(super) fn outcome<T>(node: &Node, result: &Result<T, Error>) -> Outcome {
    if let Err(error) = result {
        node.note_error(error);
    }
    result.into()
}

/// An item that a client has tried to insert.
struct Inserted {
    id: u64,
    is_acknowledged: bool,
}
