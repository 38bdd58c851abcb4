//! Two instances of one core, connected by a transport without delay.

use std::{
    cell::RefCell,
    collections::{BTreeSet, VecDeque},
    fmt::Debug,
    time::Duration,
};

use mosaik_proto::{
    Core, Outbox, PeerId,
    discovery::{Catalog, Draft, SignedPeerEntry},
    ids::{ChannelId, LinkId, Side},
    links::{Path, Paths},
    time::{Instant, Now},
};
use mosaik_testkit::peers::{WALL, clock, edited, id, local, network};

pub(crate) const LINK: LinkId = LinkId(1);
/// The names of the two peers.
pub(crate) const NAMES: [&str; 2] = ["a", "b"];

thread_local! {
    /// The names of the inputs and of the outputs that this test has seen.
    static SEEN: RefCell<[BTreeSet<String>; 2]> = RefCell::default();
}

fn variant(text: &str) -> String {
    text.chars().take_while(char::is_ascii_alphanumeric).collect()
}

/// Runs one step, and records its input and outputs.
pub(crate) fn step<C: Core<Event: Debug, Action: Debug>>(
    core: &mut C,
    env: C::Env<'_>,
    input: C::Event,
) -> Vec<C::Action> {
    let mut out = Outbox::new();
    SEEN.with_borrow_mut(|[inputs, outputs]| {
        inputs.insert(variant(&format!("{input:?}")));
        core.handle(env, input, &mut out);
        outputs.extend(out.iter().map(|output| variant(&format!("{output:?}"))));
    });
    out.drain().collect()
}

/// Checks that the test has seen every variant of the input and the output enum in `source`.
pub(crate) fn assert_reached_all(source: &str, enums: [&str; 2]) {
    for (name, seen) in enums.into_iter().zip(SEEN.take()) {
        assert_eq!(seen, variants(source, name), "variants of {name}");
    }
}

/// Returns the variants of the enum with this name in `source`.
pub(crate) fn variants(source: &str, name: &str) -> BTreeSet<String> {
    let (_, body) = source.split_once(&format!("pub enum {name} {{\n")).unwrap();
    let lines = body.lines().take_while(|line| *line != "}");
    let all = lines.map(|line| variant(line.strip_prefix("    ").unwrap_or_default()));
    all.filter(|name| !name.is_empty()).collect()
}

/// Returns the record of a peer.
pub(crate) fn record(name: &str, edit: impl FnOnce(&mut Draft<'_>)) -> SignedPeerEntry {
    edited(&mut local(name, network(), WALL), edit)
}

/// Returns the id that a channel has at its other end.
pub(crate) const fn far(channel: ChannelId) -> ChannelId {
    ChannelId(channel.0 ^ 1)
}

/// What a test needs to know to connect two instances of a core.
pub(crate) trait Wired: Core<Event: Debug, Action: Debug> {
    const TIMEOUT: Self::Event;

    fn env<'a>(now: Now, catalog: &'a Catalog, paths: &'a Paths) -> Self::Env<'a>;

    /// Returns the inputs that an output of `from` causes at its peer and at itself.
    fn transmit(output: &Self::Action, from: PeerId) -> [Option<Self::Event>; 2];
}

pub(crate) struct Pair<C: Wired> {
    cores: [C; 2],
    catalogs: [Catalog; 2],
    paths: [Paths; 2],
    now: Instant,
    outputs: [Vec<C::Action>; 2],
}

impl<C: Wired> Pair<C> {
    /// Creates two connected peers that know each other's record.
    pub(crate) fn new(new: impl Fn(PeerId) -> C, edit: impl Fn(usize, &mut Draft<'_>)) -> Self {
        let catalogs = [0, 1].map(|at| {
            let mut catalog = Catalog::new(network(), id(NAMES[at]));
            catalog.set(record(NAMES[1 - at], |draft| edit(1 - at, draft)));
            catalog
        });
        let paths = [("b", Side::Dialer), ("a", Side::Listener)].map(|(peer, side)| {
            let mut paths = Paths::default();
            paths.set(id(peer), Some(Path { link: LINK, rtt: Duration::from_millis(1), side }));
            paths
        });
        let cores = NAMES.map(|name| new(id(name)));
        Self { cores, catalogs, paths, now: Instant::ZERO, outputs: [Vec::new(), Vec::new()] }
    }

    /// Gives one peer an input, and transmits until both are idle.
    pub(crate) fn send(&mut self, at: usize, input: C::Event) -> &mut Self {
        let mut queue = VecDeque::from([(at, input)]);
        while let Some((at, input)) = queue.pop_front() {
            let env = C::env(clock(self.now), &self.catalogs[at], &self.paths[at]);
            for output in step(&mut self.cores[at], env, input) {
                let [theirs, ours] = C::transmit(&output, id(NAMES[at]));
                queue.extend(theirs.map(|input| (1 - at, input)));
                queue.extend(ours.map(|input| (at, input)));
                self.outputs[at].push(output);
            }
        }
        self
    }

    /// Lets this many seconds pass, and fires each deadline.
    pub(crate) fn wait(&mut self, seconds: u64) -> &mut Self {
        let end = self.now + Duration::from_secs(seconds);
        while let Some(next) =
            self.cores.iter().filter_map(C::deadline).min().filter(|at| *at <= end)
        {
            self.now = self.now.max(next);
            self.send(0, C::TIMEOUT).send(1, C::TIMEOUT);
        }
        self.now = end;
        self.send(0, C::TIMEOUT)
    }

    /// Returns the outputs of one peer since the last call.
    pub(crate) fn take(&mut self, at: usize) -> Vec<C::Action> {
        std::mem::take(&mut self.outputs[at])
    }
}
