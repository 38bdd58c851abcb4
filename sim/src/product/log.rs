//! Writers of an event log, and consumers that keep their cursors elsewhere.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_collections::{Log, LogError};
use mosaik_proto::{groups::Blocked, internal::sorted::SortedMap, rng::Rng};

use super::{
    Draw,
    home::{Home, PART, open_part, outcome, watch_outsider},
    retry,
};
use crate::{CheckError, Collection, HostId, Node, Rule, Workload, cluster::lock};

/// The longest time for which a consumer stays away after the start of its process.
const ABSENCE: Duration = Duration::from_secs(20);

/// The offset of an event, and the id of its write.
type Entry = (u64, u64);
/// What the consumer of each host has read since it last got a reset. The last offset is its cursor.
type Seen = Arc<Mutex<SortedMap<HostId, Vec<Entry>>>>;

/// Appends events, alone and in batches. Nothing is trimmed, so a consumer sees the whole log.
#[derive(Debug)]
pub(super) struct LogUsers {
    home: Home,
    pause: Duration,
    longest_batch: u64,
    seen: Seen,
}

impl Draw for LogUsers {
    const KIND: &str = "log";

    fn draw(name: String, pause: Duration, rng: &mut Rng) -> Self {
        let longest_batch = if rng.chance(500_000) { 12 } else { 1 };
        Self { home: Home::draw(name, rng), pause, longest_batch, seen: Seen::default() }
    }
}

impl Workload for LogUsers {
    async fn run(&self, node: Node) {
        node.expect_progress();
        let log = self.open(&node).await;
        node.spawn(consume(node.clone(), log.clone(), Arc::clone(&self.seen)));
        let mut rng = node.rng();
        loop {
            node.next_operation(self.pause).await;
            append(&node, &log, 1 + rng.below(self.longest_batch)).await;
        }
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let log = self.open(&node).await;
        // By now each consumer has returned, and has read what there is.
        node.host().sleep(ABSENCE).await;
        let read = node.begin_read();
        retry(&node, || log.sync()).await;
        let entries = content(&log).await.ok_or("the log cannot be read")?;
        read.check_content(entries.iter().map(|(_, id)| *id));
        node.host().sleep(Duration::from_secs(3)).await;
        let seen = lock(&self.seen).get(&node.host().id()).cloned().unwrap_or_default();
        if !seen.starts_with(&entries) {
            report_gap(&node, &seen, &entries);
        }
        Ok(())
    }

    async fn intrude(&self, node: Node) {
        let name = self.home.name.as_str();
        let log = Log::<u64>::reader_with_config(node.network(), name, node.config());
        watch_outsider(&node, || log.try_is_empty() == Ok(false)).await;
    }

    fn kind(&self) -> &'static str {
        Self::KIND
    }

    fn collection(&self) -> Option<Collection> {
        Some(self.home.collection())
    }
}

impl LogUsers {
    async fn open(&self, node: &Node) -> Log<u64> {
        match self.home.store(node) {
            Some(store) => open_part(node, &store, || store.log(PART)).await,
            None => Log::<u64>::writer_with_config(
                node.network(),
                self.home.name.as_str(),
                node.config(),
            ),
        }
    }
}

async fn append(node: &Node, log: &Log<u64>, count: u64) {
    let [first, last] = [node.begin_read(), node.begin_read()];
    let writes: Vec<_> = (0..count).map(|_| node.begin_write()).collect();
    let ids: Vec<_> = writes.iter().map(crate::Write::id).collect();
    let result = log.extend(ids).await;
    let outcome = outcome(node, &result);
    for write in writes {
        write.note_version(log.version());
        write.finish(outcome);
    }
    if let Ok(offsets) = result {
        first.check_token(offsets.start);
        last.check_token(offsets.end - 1);
    }
}

async fn consume(node: Node, log: Log<u64>, seen: Seen) {
    if node.rng().chance(400_000) {
        node.sleep_up_to(ABSENCE).await;
    }
    retry(&node, || log.sync()).await;
    let host = node.host().id();
    let cursor = |seen: &Seen| lock(seen).entry(host).or_default().last().map(|(at, _)| *at);
    let mut entries = log.read_after(cursor(&seen));
    let mut is_resuming = cursor(&seen).is_some();
    while let Some(entry) = entries.next().await {
        match entry {
            Ok(entry) => lock(&seen).entry(host).or_default().push(entry),
            Err(LogError::Reset) => lock(&seen).entry(host).or_default().clear(),
            Err(LogError::Unavailable(Blocked::StoreFailed(_))) => {
                // The replica could not be loaded, which ends the stream. Its store is retried.
                log.when().online().await;
                entries = log.read_after(cursor(&seen));
                continue;
            }
            Err(LogError::Unavailable(_)) => return,
            Err(error) => node.fail(Rule::NoSilentGap, format_args!("unexpected: {error}")),
        }
        if std::mem::take(&mut is_resuming)
            && let Some(entries) = content(&log).await
        {
            let read = lock(&seen).entry(host).or_default().clone();
            if !entries.starts_with(&read) {
                report_gap(&node, &read, &entries);
            }
        }
    }
}

/// Returns the entries of the local replica, unless it is replaced meanwhile.
async fn content(log: &Log<u64>) -> Option<Vec<Entry>> {
    let mut reader = log.read_after(None);
    let mut entries = Vec::new();
    for _ in 0..log.len() {
        entries.push(reader.next().await?.ok()?);
    }
    Some(entries)
}

fn report_gap(node: &Node, seen: &[Entry], entries: &[Entry]) {
    let common = seen.iter().zip(entries).take_while(|(a, b)| a == b).count();
    let what = format!(
        "without a reset, the consumer has read {:?} where the log has {:?} (offset and id)",
        seen.get(common),
        entries.get(common)
    );
    node.fail(Rule::NoSilentGap, what);
}
