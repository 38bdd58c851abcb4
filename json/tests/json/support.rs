//! Simulated nodes, and scripts of requests.

use std::time::Duration;

use futures::StreamExt;
use mosaik::{
    driver::Network,
    json::{Api, Audience, Client, Error, Lines},
};
use mosaik_sim::{
    Cluster, HostId, Role,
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
pub(crate) fn start<const N: usize>(cluster: &mut Cluster) -> [Node; N] {
    let nodes = std::array::from_fn(|number| {
        let host = cluster.add_node(Role::Client, move |builder| {
            let host = Host::current();
            let builder = builder.with_bootstrap(host.endpoint_of(HostId(0)));
            builder.with_secret_key(host.key()).with_solo_bootstrap(number == 0)
        });
        Node { network: cluster.start(host), host: cluster.world().host(host) }
    });
    cluster.run_for(SECOND).expect("no violation");
    nodes
}

#[track_caller]
pub(crate) fn run<T>(cluster: &mut Cluster, test: impl Future<Output = T>) -> T {
    cluster.within(600 * SECOND, test).expect("the test ends")
}

/// Runs a test on `N` nodes.
pub(crate) fn simulate<const N: usize, F: Future<Output = ()>>(test: impl FnOnce([Node; N]) -> F) {
    let mut cluster = Cluster::with_world(World::new(1));
    let nodes = start(&mut cluster);
    run(&mut cluster, test(nodes));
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

/// Formats a line, with `_` for the numbers that depend on the Raft log or the clock.
fn show(line: Result<String, Error>) -> String {
    let mut line = line.unwrap_or_else(|error| {
        let details = [error.field(), error.key(), error.value()].into_iter().flatten();
        details.fold(format!("{:?}", error.kind()), |text, detail| format!("{text} {detail}"))
    });
    for name in ["\"version\":", "\"offset\":", "\"id\":", "\"trimmed\":", "\"due_ms\":"] {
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
