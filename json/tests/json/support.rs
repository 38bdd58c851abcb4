//! Simulated nodes, and scripts of requests.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::StreamExt;
use mosaik::{
    discovery::ConfigBuilder,
    driver::Network,
    json::{Api, Audience, Client, Error, Lines},
};
use mosaik_sim::{
    HostId,
    level2::{Host, World},
};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// A running node and its host.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) host: Host,
    pub(crate) network: Network,
}

impl Node {
    /// Returns an `Api` that anybody may use.
    pub(crate) fn api(&self) -> Api {
        Api::new(&self.network).readers(Audience::anybody()).writers(Audience::anybody())
    }

    pub(crate) fn serve(&self, api: Api) {
        self.host.spawn(api.serve().expect("the names are valid"));
    }

    pub(crate) fn client(&self) -> Client {
        Client::new(&self.network)
    }

    /// Returns the virtual time since the start of the world.
    pub(crate) fn now(&self) -> Duration {
        self.host.world_now().since(mosaik::proto::time::Instant::ZERO)
    }
}

/// Starts `N` nodes. The first is the seed, and founds collections alone.
pub(crate) fn start<const N: usize>(world: &mut World) -> [Node; N] {
    let started = Arc::new(Mutex::new(BTreeMap::new()));
    for number in 0..N {
        let started = Arc::clone(&started);
        world.spawn_node(&format!("node {number}"), move |host| {
            let started = Arc::clone(&started);
            async move {
                let seed = ConfigBuilder::default().with_bootstrap(host.endpoint_of(HostId(0)));
                let builder = host.network("json").with_discovery(seed);
                let network =
                    builder.with_solo_bootstrap(number == 0).build().await.expect("a node");
                let node = Node { host: host.clone(), network: Network::clone(&network) };
                started.lock().expect("no panic").insert(number, node);
                host.stopping().await;
            }
        });
    }
    world.run_for(SECOND).expect("the nodes start");
    let mut started = started.lock().expect("no panic");
    std::array::from_fn(|number| started.remove(&number).expect("the node has started"))
}

pub(crate) fn run<T: Send + 'static>(
    world: &mut World,
    test: impl Future<Output = T> + Send + 'static,
) -> T {
    world.block_on(world.now() + 600 * SECOND, test).expect("the test ends")
}

/// Runs a test on `N` nodes.
pub(crate) fn simulate<const N: usize, F>(test: impl FnOnce([Node; N]) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let mut world = World::new(1);
    let nodes = start(&mut world);
    run(&mut world, test(nodes));
}

/// Runs lines of the form `NAME OPERATION ARGUMENTS => LINES`. An expected error is its kind and its field.
pub(crate) async fn script(client: &Client, script: &str) {
    for step in script.lines().map(str::trim).filter(|step| !step.is_empty()) {
        let (request, expected) = step.split_once(" =>").expect("a step has a result");
        let mut words = request.splitn(3, ' ');
        let mut word = || words.next().unwrap_or_default();
        let lines = match client.request(word(), word(), word()).await {
            Ok(lines) => lines.map(show).collect().await,
            Err(error) => vec![show(Err(error))],
        };
        assert_eq!(lines.join(" "), expected.trim(), "{request}");
    }
}

/// Returns the next lines of a stream, in the form of [`script`].
pub(crate) async fn next(lines: &mut Lines, count: usize) -> String {
    lines.take(count).map(show).collect::<Vec<_>>().await.join(" ")
}

/// Formats a line, with `_` for the numbers that depend on the Raft log.
fn show(line: Result<String, Error>) -> String {
    let mut line = line.unwrap_or_else(|error| {
        let details = [error.field(), error.key(), error.value()].into_iter().flatten();
        details.fold(format!("{:?}", error.kind()), |text, detail| format!("{text} {detail}"))
    });
    for name in ["\"version\":", "\"offset\":", "\"id\":", "\"trimmed\":"] {
        if let Some((start, rest)) = line.split_once(name) {
            line =
                format!("{start}{name}_{}", rest.trim_start_matches(|c: char| c.is_ascii_digit()));
        }
    }
    line
}

pub(crate) fn parse(line: &str) -> serde_json::Value {
    serde_json::from_str(line).expect("a line is JSON")
}
