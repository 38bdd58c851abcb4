//! Golden tests: the same inputs must produce the same actions on every runtime (NODE-03).
//!
//! Each script records the actions of one node and compares them with a file in
//! `driver/src/conformance/transcripts`. Set `REWRITE=1` to regenerate the files, then review the
//! diff.
#![allow(clippy::disallowed_methods, reason = "the golden files are real")]

use std::{fs, path::Path, sync::Arc};

use mosaik_proto::{Digest, ids::Tag};

use super::{
    Bench, Harness, NodeOptions,
    scenarios::{connect, knows, numbers, subscribed, take},
    transcript::Transcript,
};
use crate::{Network, streams::producer::Producer};

/// The number of consecutive polls without a new action after which the nodes count as idle.
const IDLE_POLLS: usize = 60;

/// The two nodes of a script: the one that is observed, and its peer.
struct Stage<H: Harness> {
    bench: Bench<H>,
    transcripts: [Arc<Transcript>; 2],
    me: Network,
    other: Network,
}

impl<H: Harness> Stage<H> {
    fn new(bench: Bench<H>, foreign: bool) -> Self {
        let transcripts = [Arc::<Transcript>::default(), Arc::default()];
        let options = |which: usize| {
            let tap: Arc<Transcript> = Arc::clone(&transcripts[which]);
            NodeOptions { tap: Some(tap), ..NodeOptions::default() }
        };
        let me = bench.node_with("me", options(0));
        let network = foreign.then(|| Digest::hash(b"foreign"));
        let other = bench.node_with("other", NodeOptions { network, ..options(1) });
        Self { bench, transcripts, me, other }
    }

    /// Starts two nodes and synchronizes their catalogs.
    async fn connected(bench: Bench<H>) -> Self {
        let stage = Self::new(bench, false);
        stage.step("start").await;
        connect(&stage.bench, &stage.me, &stage.other).await;
        stage.bench.until(|| knows(&stage.other, &stage.me)).await;
        stage.step("met").await;
        stage
    }

    /// Waits until both nodes are idle, then starts a new section of the transcript.
    async fn step(&self, name: &str) {
        let lines = || self.transcripts.each_ref().map(|each| each.lines());
        let (mut before, mut looks) = (lines(), 0);
        let quiet = || {
            let now = lines();
            looks = if now == before { looks + 1 } else { 0 };
            before = now;
            looks > IDLE_POLLS
        };
        self.bench.until(quiet).await;
        self.transcripts.iter().for_each(|each| each.part(name));
    }

    /// Subscribes to the producer, transfers more items than fit in the window, and unsubscribes.
    async fn subscription(&self, producer: &Producer<u64>, consumes: &Network) {
        self.step("produced").await;
        let mut consumer =
            consumes.streams().consumer_of(numbers()).with_window(4, 1 << 16).build();
        subscribed(&self.bench, producer, &consumer).await;
        for item in 0..6 {
            self.step("item").await;
            self.bench.soon(producer.send(item)).await.expect("online");
            assert_eq!(take(&self.bench, &mut consumer, 1).await, [item]);
        }
        self.step("no more").await;
        drop(consumer);
        self.bench.soon(producer.when().unsubscribed()).await;
    }

    /// Compares the actions of the observed node with the expected text.
    async fn compare(self, name: &str, expected: &str) {
        self.step("end").await;
        let text = self.transcripts[0].text();
        if std::env::var_os("REWRITE").is_some() {
            let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/conformance/transcripts");
            fs::write(folder.join(name).with_extension("txt"), text)
                .expect("the transcript file is writable");
            return;
        }
        let mut lines = text.lines().zip(expected.lines()).enumerate();
        if let Some((at, (is, should))) = lines.find(|(_, (is, should))| is != should) {
            panic!(
                "{name}.txt:{}: found `{is}`, expected `{should}`; full transcript:\n{text}",
                at + 1
            );
        }
        assert_eq!(text.lines().count(), expected.lines().count(), "{name}.txt:\n{text}");
    }
}

macro_rules! compare {
    ($stage:expr, $name:literal) => {
        $stage.compare($name, include_str!(concat!("transcripts/", $name, ".txt"))).await
    };
}

/// LINK-02, DISC-10: the transcript of a handshake followed by a catalog sync.
pub async fn script_connect<H: Harness>(bench: Bench<H>) {
    compare!(Stage::connected(bench).await, "connect");
}

/// LINK-01, DISC-14: a node of a different network is rejected for that reason, whether the
/// connection or the channel closes first.
pub async fn script_foreign<H: Harness>(bench: Bench<H>) {
    let stage = Stage::new(bench, true);
    stage.step("start").await;
    connect(&stage.bench, &stage.me, &stage.other).await;
    compare!(stage, "other_network");
}

/// DISC-20: the transcript of gossip updates after each node changes its tags.
pub async fn script_news<H: Harness>(bench: Bench<H>) {
    let stage = Stage::connected(bench).await;
    stage.me.discovery().add_tags(Tag::hash(b"mine")).expect("the tag fits");
    stage.step("my tag").await;
    stage.other.discovery().add_tags(Tag::hash(b"other")).expect("the tag fits");
    stage.step("its tag").await;
    connect(&stage.bench, &stage.me, &stage.other).await;
    compare!(stage, "gossip");
}

/// STR-03, STR-05, STR-13: a subscription as its consumer sees it.
pub async fn script_consume<H: Harness>(bench: Bench<H>) {
    let stage = Stage::connected(bench).await;
    let producer = stage
        .other
        .streams()
        .producer_of(numbers())
        .build()
        .expect("the stream has no producer yet");
    stage.subscription(&producer, &stage.me).await;
    stage.step("not produced").await;
    drop(producer);
    compare!(stage, "consume");
}

/// STR-03, STR-05, STR-13: a subscription as its producer sees it.
pub async fn script_produce<H: Harness>(bench: Bench<H>) {
    let stage = Stage::connected(bench).await;
    let producer =
        stage.me.streams().producer_of(numbers()).build().expect("the stream has no producer yet");
    stage.subscription(&producer, &stage.other).await;
    compare!(stage, "produce");
}

/// DISC-35: the transcript of the observed node when its peer shuts down.
pub async fn script_departure<H: Harness>(bench: Bench<H>) {
    let stage = Stage::connected(bench).await;
    stage.bench.soon(stage.other.shutdown()).await;
    stage.bench.until(|| !knows(&stage.me, &stage.other)).await;
    compare!(stage, "departure");
}

/// NODE-02: the transcript of the observed node's own shutdown.
pub async fn script_shutdown<H: Harness>(bench: Bench<H>) {
    let stage = Stage::connected(bench).await;
    stage.bench.soon(stage.me.shutdown()).await;
    stage.bench.until(|| !knows(&stage.other, &stage.me)).await;
    compare!(stage, "shutdown");
}
