//! An HTTP client that watches one key, and resumes as the guide says.

use std::{
    cell::RefCell,
    convert::Infallible,
    net::SocketAddr,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::connection::{Connection, TOKEN};

const RESUME_PAUSE: Duration = Duration::from_millis(100);

/// What the watches of one run have seen. The values of each key are 1, 2, 3 and so on.
#[derive(Default)]
pub(super) struct Observed {
    pub(super) name: &'static str,
    pub(super) keys: Vec<Key>,
    /// The values that no line had, although a later one has arrived.
    pub(super) missed: u64,
    pub(super) repeated: u64,
    /// The resets after the first of each watch.
    pub(super) resets: u64,
    pub(super) ended_streams: u64,
    /// The times from the first attempt at a write to its line.
    pub(super) delays: Vec<Duration>,
}

#[derive(Clone, Default)]
pub(super) struct Key {
    has_started: bool,
    /// When each value was sent.
    written: Vec<Instant>,
    seen: usize,
}

/// Never resolves. After each failure it tries the next server.
pub(super) async fn watch(index: usize, servers: &[SocketAddr], observed: &RefCell<Observed>) {
    let mut since = None;
    for server in servers.iter().cycle() {
        let Err(_) = follow(index, *server, &mut since, observed).await;
        sleep(RESUME_PAUSE).await;
    }
}

async fn follow(
    index: usize,
    server: SocketAddr,
    since: &mut Option<u64>,
    observed: &RefCell<Observed>,
) -> Result<Infallible> {
    let key = observed.borrow().key(index);
    let request = match since {
        Some(version) => json!({ "key": key, "since": version }),
        None => json!({ "key": key, "reset": true }),
    };
    let mut connection = Connection::open(server, Some(TOKEN)).await?;
    connection.start("/v1/map/watch", &request.to_string()).await?;
    let ended = async {
        loop {
            let line = connection.line().await?;
            if line.trim().is_empty() {
                continue;
            }
            let line: Value = serde_json::from_str(&line)?;
            *since =
                line["version"].as_u64().or_else(|| since.filter(|_| line["reset"] != "begin"));
            ensure!(line["error"].is_null(), "{line}");
            observed.borrow_mut().on_line(index, &line);
        }
    };
    ended.await.inspect_err(|_| observed.borrow_mut().ended_streams += 1)
}

impl Observed {
    pub(super) fn new(name: &'static str, watches: usize) -> Self {
        Self { name, keys: vec![Key::default(); watches], ..Self::default() }
    }

    pub(super) fn key(&self, index: usize) -> String {
        format!("{}/{index}", self.name)
    }

    pub(super) fn have_all_started(&self) -> bool {
        self.keys.iter().all(|key| key.has_started)
    }

    /// Returns the number of values that are later than the last one of their watch.
    pub(super) fn outstanding(&self) -> u64 {
        self.keys.iter().map(|key| (key.written.len() - key.seen) as u64).sum()
    }

    /// Returns the value to write.
    pub(super) fn on_write(&mut self, index: usize) -> usize {
        let written = &mut self.keys[index].written;
        written.push(Instant::now());
        written.len()
    }

    fn on_line(&mut self, index: usize, line: &Value) {
        let key = &mut self.keys[index];
        if line["reset"] == "end" {
            self.resets += u64::from(key.has_started);
            key.has_started = true;
        }
        let changed = line["changes"][0]["value"].as_u64();
        let Some(value) = changed.or_else(|| line["value"].as_u64()) else { return };
        let value = value as usize;
        if value <= key.seen {
            self.repeated += u64::from(changed.is_some());
            return;
        }
        self.missed += (value - key.seen - 1) as u64;
        self.delays.push(key.written[value - 1].elapsed());
        key.seen = value;
    }
}
