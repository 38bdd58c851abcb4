//! A client that watches a map or follows a log (JSON-08).

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::TryStreamExt;
use mosaik_json::{Client, Error, remote::Event};
use mosaik_proto::internal::sorted::SortedMap;
use serde_json::json;

use super::{LogLine, Shape, client};
use crate::{Node, Rule, cluster::lock, product::processes::running_time};

/// The time in which a change or an error arrives. A replica that is online lags by up to 10 s, and
/// then the client looks for another node until its timeout.
pub(super) const REPORT_TIME: Duration = Duration::from_secs(20);

/// Must get each acknowledged write in time and once, or else a reset or an error.
#[derive(Clone)]
pub(super) struct Follower {
    node: Node,
    state: Arc<Mutex<State>>,
}

/// Identifies a response that is open, up to its next reset or error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position(u64);

#[derive(Default)]
struct State {
    is_open: bool,
    interruptions: u64,
    /// The items since the last interruption, and whether they are still present.
    items: SortedMap<u64, bool>,
    /// The version or offset of the last line.
    cursor: Option<u64>,
}

impl Follower {
    pub(super) fn start(node: &Node, name: &str, shape: Shape) -> Self {
        let follower = Self { node: node.clone(), state: Arc::default() };
        node.spawn(follower.clone().run(name.to_owned(), shape));
        follower
    }

    /// Returns what to pass to [`expect`](Self::expect) for a write that begins now.
    pub(super) fn position(&self) -> Option<Position> {
        let state = lock(&self.state);
        state.is_open.then_some(Position(state.interruptions))
    }

    pub(super) fn has(&self, id: u64) -> bool {
        lock(&self.state).items.contains_key(&id)
    }

    /// Demands the insert or the removal that was just acknowledged.
    pub(super) fn expect(&self, position: Option<Position>, id: u64, is_insert: bool) {
        if position.is_none() {
            return;
        }
        let this = self.clone();
        self.node.spawn(async move {
            running_time(&this.node, REPORT_TIME).await;
            let found = lock(&this.state).items.get(&id).copied();
            let is_missing = if is_insert { found.is_none() } else { found == Some(true) };
            if is_missing && this.position() == position {
                let write = if is_insert { "insert" } else { "removal" };
                let what = format!("a follower has neither the {write} of item {id} nor an error");
                this.node.fail(Rule::NoSilentGap, format_args!("{what} after {REPORT_TIME:?}"));
            }
        });
    }

    async fn run(self, name: String, shape: Shape) {
        let client = client(&self.node);
        loop {
            let result = match shape {
                Shape::Map => self.watch_map(&client, &name).await,
                Shape::Log => self.follow_log(&client, &name).await,
            };
            match result {
                Ok(()) => self
                    .node
                    .fail(Rule::NoSilentGap, "a follower's response has ended without an error"),
                Err(error) => {
                    self.node.host().note(format_args!("the follower of {name} fails: {error}"))
                }
            }
            self.interrupt(false);
            self.node.sleep_up_to(Duration::from_secs(2)).await;
        }
    }

    async fn watch_map(&self, client: &Client, name: &str) -> Result<(), Error> {
        let mut events = client.map::<u64, u64>(name).watch(None).await?;
        while let Some(event) = events.try_next().await? {
            match event {
                Event::ResetBegin => self.interrupt(false),
                Event::Entry(id, _) => self.on_item(id, true),
                Event::ResetEnd(version) => {
                    self.on_cursor(version);
                    lock(&self.state).is_open = true;
                }
                Event::Changed { version, changes, .. } => {
                    self.on_cursor(version);
                    for (id, value) in changes {
                        self.on_item(id, value.is_some());
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    async fn follow_log(&self, client: &Client, name: &str) -> Result<(), Error> {
        let mut lines =
            client.stream_as::<LogLine, _>(name, "read", &json!({ "follow": true })).await?;
        self.interrupt(true);
        while let Some(line) = lines.try_next().await? {
            if line.reset {
                self.interrupt(true);
            } else if let Some(id) = line.value {
                self.on_cursor(line.offset);
                self.on_item(id, true);
            }
        }
        Ok(())
    }

    fn interrupt(&self, is_open: bool) {
        let mut state = lock(&self.state);
        *state = State { is_open, interruptions: state.interruptions + 1, ..State::default() };
    }

    fn on_cursor(&self, cursor: Option<u64>) {
        let last = std::mem::replace(&mut lock(&self.state).cursor, cursor);
        if cursor <= last {
            let what = format!("a follower gets the version or offset {cursor:?} after {last:?}");
            self.node.fail(Rule::Fencing, what);
        }
    }

    /// Each item is inserted once, and then may be removed.
    fn on_item(&self, id: u64, is_present: bool) {
        let before = lock(&self.state).items.insert(id, is_present);
        if before != (!is_present).then_some(true) {
            let what = if is_present { "twice" } else { "as removed, but does not have it" };
            self.node.fail(Rule::NoSilentGap, format_args!("a follower gets item {id} {what}"));
        }
    }
}
