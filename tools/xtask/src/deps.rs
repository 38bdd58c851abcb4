//! `cargo xtask deps`: the rules for dependencies between our packages.

mod shared_features;

use std::path::Path;

use crate::{
    command,
    finding::Finding,
    graph::{self, Package},
};

/// Our packages that each of our packages may be built with. `*` ends a name that stands for
/// several.
///
/// Tests, benches and examples may use anything but `xtask`.
const ALLOWED: &[(&str, &[&str])] = &[
    ("mosaik-os", &[]),
    ("mosaik-proto", &["mosaik-os"]),
    ("mosaik-macros", &[]),
    ("mosaik-storage", &["mosaik-os", "mosaik-proto"]),
    ("mosaik-driver", &["mosaik-os", "mosaik-proto", "mosaik-storage"]),
    ("mosaik-smol-pool", &["mosaik-driver"]),
    ("mosaik-driver-smol", &["mosaik-proto", "mosaik-driver", "mosaik-smol-pool"]),
    ("mosaik-driver-*", &["mosaik-proto", "mosaik-driver"]),
    ("mosaik-collections", &["mosaik-proto", "mosaik-driver"]),
    ("mosaik-operator", &["mosaik-os", "mosaik-proto", "mosaik-storage", "mosaik-driver"]),
    ("mosaik-json", &["mosaik-proto", "mosaik-driver", "mosaik-collections", "mosaik-operator"]),
    ("mosaik-tickets", &["mosaik-os", "mosaik-proto"]),
    ("mosaik-tee", &["mosaik-proto"]),
    ("mosaik-group-host", &["mosaik-proto"]),
    (
        "mosaik-sim",
        &[
            "mosaik-group-host",
            "mosaik-proto",
            "mosaik-driver",
            "mosaik-macros",
            "mosaik-collections",
            "mosaik-operator",
            "mosaik-json",
        ],
    ),
    (
        "mosaik",
        &[
            "mosaik-os",
            "mosaik-proto",
            "mosaik-driver",
            "mosaik-driver-*",
            "mosaik-macros",
            "mosaik-collections",
            "mosaik-json",
            "mosaik-tickets",
            "mosaik-tee",
        ],
    ),
    (
        "mosaik-cli",
        &[
            "mosaik",
            "mosaik-operator",
            "mosaik-os",
            "mosaik-proto",
            "mosaik-sim",
            "mosaik-tickets",
            "mosaik-tee",
        ],
    ),
    ("mosaik-testkit", &["mosaik-proto"]),
    ("mosaik-fixtures", &["mosaik-proto", "mosaik-driver", "mosaik-driver-tokio"]),
    ("mosaik-fuzz-harness", &["mosaik-group-host", "mosaik-proto", "mosaik-tee", "mosaik-tickets"]),
    ("mosaik-features", &["mosaik-proto", "mosaik-driver"]),
    ("mosaik-tests", &[]),
    ("mosaik-quick-tests", &[]),
    ("demo", &["mosaik", "orderbook"]),
    ("kv", &["mosaik"]),
    ("orderbook", &["mosaik"]),
    ("quickstart", &["mosaik"]),
    ("mosaik-benches", &[]),
    ("mosaik-proto-benches", &[]),
    ("mosaik-bench-results", &[]),
    ("mosaik-bench-support", &["mosaik", "mosaik-proto", "mosaik-driver-*", "mosaik-testkit"]),
    ("xtask", &[]),
];

/// All dependencies of proto. Those that are not optional work without an operating system.
const PROTO_USES: [&str; 15] = [
    "bitflags",
    "blake3",
    "bytes",
    "chrono",
    "const-hex",
    "derive_more",
    "ed25519-dalek",
    "getrandom",
    "mosaik-os",
    "postcard",
    "rand_chacha",
    "serde",
    "spin",
    "thiserror",
    "tracing",
];
/// Dependencies of proto that only hosts use (feature `host`).
const PROTO_OPTIONAL: [&str; 2] = ["getrandom", "mosaik-os"];
/// Packages that proto may not be built with, not even indirectly.
const NOT_UNDER_PROTO: [&str; 14] = [
    "tokio",
    "quinn",
    "quinn-proto",
    "quinn-udp",
    "mio",
    "socket2",
    "async-io",
    "async-executor",
    "smol",
    "rand",
    "getrandom",
    "iana-time-zone",
    "polling",
    "rustls",
];
const RUNTIMES: [&str; 10] = [
    "tokio",
    "smol",
    "async-std",
    "async-io",
    "async-executor",
    "async-global-executor",
    "mio",
    "polling",
    "monoio",
    "compio",
];
/// Packages that may depend on runtime crates: quinn has adapters for several runtimes, and
/// multicast DNS polls its sockets on its own thread.
const SHELTERS: [&str; 2] = ["quinn", "mdns-sd"];
/// Packages that must not depend on any async runtime.
const NEUTRAL: [&str; 8] = [
    "mosaik-os",
    "mosaik-storage",
    "mosaik-driver",
    "mosaik-operator",
    "mosaik-collections",
    "mosaik-json",
    "mosaik-tickets",
    "mosaik-tee",
];

/// The packages in the images of `deploy/`, which must not contain the simulator.
const DEPLOYED: [&str; 2] = ["kv", "mosaik-cli"];

/// Packages that a program with the default features has no use for.
const CLI_ONLY: [&str; 2] = ["mosaik-operator", "encoding_rs"];

/// The smol adapter. It may use tokio's locks through quinn, but not tokio's runtime or mio.
const SMOL: &str = "mosaik-driver-smol";

/// Checks the manifests and the dependency trees that cargo makes of them.
pub(crate) fn deps(root: &Path) -> Vec<Finding> {
    let graph = match graph::packages(root) {
        Ok(graph) => graph,
        Err(finding) => return vec![finding],
    };
    let mut found = manifests(&graph);
    found.extend(shared_features::check(root).unwrap_or_else(|finding| vec![finding]));
    let host: Vec<&str> =
        NOT_UNDER_PROTO.into_iter().filter(|name| !PROTO_OPTIONAL.contains(name)).collect();
    found.extend(below(root, "mosaik-proto", &[], &NOT_UNDER_PROTO, &[]));
    found.extend(below(root, "mosaik-proto", &["--features", "host"], &host, &[]));
    for package in graph.iter().filter(|package| NEUTRAL.contains(&&*package.name)) {
        found.extend(below(root, &package.name, &["--all-features"], &RUNTIMES, &SHELTERS));
    }
    for package in DEPLOYED {
        found.extend(below(root, package, &["--no-default-features"], &["mosaik-sim"], &[]));
    }
    found.extend(below(root, "mosaik", &[], &CLI_ONLY, &[]));
    // A program with its own loop gets no runtime.
    found.extend(below(root, "mosaik", &["--no-default-features"], &RUNTIMES, &SHELTERS));
    if graph.iter().any(|package| package.name == SMOL) {
        let features = ["--all-features"];
        found.extend(below(root, SMOL, &features, &["tokio", "smol"], &SHELTERS));
        let own_reactors = ["mdns-sd", "mosaik-smol-pool"];
        found.extend(below(root, SMOL, &features, &["mio", "tokio-macros"], &own_reactors));
    }
    found
}

/// Checks the dependencies that our manifests list.
fn manifests(graph: &[Package]) -> Vec<Finding> {
    let ours: Vec<&str> = graph.iter().map(|package| &*package.name).collect();
    let mut found = Vec::new();
    for package in graph.iter() {
        let Some((_, allowed)) = ALLOWED.iter().find(|(name, _)| stands_for(name, &package.name))
        else {
            let what = "no rule says what it may depend on; add one to tools/xtask/src/deps.rs";
            found.push(Finding::new(&package.name, what));
            continue;
        };
        let internal = package.asks.iter().filter(|ask| ours.contains(&&*ask.name));
        for ask in internal.filter(|ask| ask.name == "xtask" || !ask.is_dev()) {
            if !allowed.iter().any(|name| stands_for(name, &ask.name)) {
                found.push(Finding::new(&package.name, format!("may not depend on {}", ask.name)));
            }
        }
        if package.name == "mosaik-proto" {
            found.extend(proto_uses(package));
        }
        if NEUTRAL.contains(&&*package.name) {
            found.extend(neutral_asks(package));
        }
        if package.name == SMOL {
            found.extend(quinn_runtimes(package));
        }
    }
    found
}

fn proto_uses(proto: &Package) -> Vec<Finding> {
    let mut found = Vec::new();
    for ask in proto.asks.iter().filter(|ask| !ask.is_dev()) {
        if !PROTO_USES.contains(&&*ask.name) {
            found.push(Finding::new(
                &proto.name,
                format!("{} is not an allowed dependency", ask.name),
            ));
        }
        if PROTO_OPTIONAL.contains(&&*ask.name) && !ask.optional {
            found.push(Finding::new(&proto.name, format!("{} must be optional", ask.name)));
        }
    }
    found
}

fn neutral_asks(package: &Package) -> Vec<Finding> {
    let mut found = Vec::new();
    for ask in package.asks.iter().filter(|ask| !ask.is_dev()) {
        if RUNTIMES.contains(&&*ask.name) {
            found.push(Finding::new(
                &package.name,
                format!("{} is an async runtime, which this package may not use", ask.name),
            ));
        }
    }
    found.extend(quinn_runtimes(package));
    found
}

/// Findings for features that bring a runtime.
fn quinn_runtimes(package: &Package) -> Vec<Finding> {
    let mut found = Vec::new();
    for ask in package.asks.iter().filter(|ask| !ask.is_dev()) {
        for feature in ask.features.iter().filter(|feature| feature.starts_with("runtime-")) {
            found.push(Finding::new(
                &package.name,
                format!("{}/{feature} pulls in an async runtime", ask.name),
            ));
        }
    }
    found
}

/// True if a rule is about this package. `mosaik-driver-*` stands for every driver crate, and names
/// none of them in its own list, so drivers do not import each other.
fn stands_for(rule: &str, name: &str) -> bool {
    rule.strip_suffix('*').map_or(rule == name, |begin| name.starts_with(begin))
}

/// Findings for banned packages in a package's tree; below `shelters` they are allowed.
fn below(
    root: &Path,
    package: &str,
    features: &[&str],
    banned: &[&str],
    shelters: &[&str],
) -> Vec<Finding> {
    let mut args =
        vec!["tree", "--locked", "-p", package, "-e", "normal", "--prefix", "depth", "--no-dedupe"];
    args.extend(features);
    match command::capture(root, "cargo", &args) {
        Ok(tree) => in_tree(package, &tree, banned, shelters),
        Err(finding) => vec![finding],
    }
}

fn in_tree(package: &str, tree: &str, banned: &[&str], shelters: &[&str]) -> Vec<Finding> {
    let mut way: Vec<&str> = Vec::new();
    let mut found: Vec<Finding> = Vec::new();
    for line in tree.lines() {
        let digits = line.bytes().take_while(u8::is_ascii_digit).count();
        let (depth, rest) = line.split_at(digits);
        let (Ok(depth), Some(name)) = (depth.parse(), rest.split(' ').next()) else { continue };
        way.truncate(depth);
        way.push(name);
        let sheltered = way.iter().any(|name| shelters.contains(name));
        if depth > 0 && banned.contains(&name) && !sheltered {
            let finding =
                Finding::new(package, format!("depends on {name} through {}", way.join(" > ")));
            if !found.contains(&finding) {
                found.push(finding);
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{finding::texts, graph::Ask};

    fn graph(packages: Vec<(&str, Vec<Ask>)>) -> Vec<Package> {
        packages.into_iter().map(|(name, asks)| Package { name: name.into(), asks }).collect()
    }

    fn on(name: &str) -> Ask {
        Ask { name: name.into(), ..Ask::default() }
    }

    fn dev(name: &str) -> Ask {
        Ask { kind: Some("dev".into()), ..on(name) }
    }

    #[test]
    fn the_house_as_drawn_is_accepted() {
        let found = manifests(&graph(vec![
            (
                "mosaik-proto",
                vec![on("bytes"), Ask { optional: true, ..on("getrandom") }, dev("proptest")],
            ),
            (
                "mosaik-driver",
                vec![on("mosaik-proto"), on("quinn"), dev("tokio"), dev("mosaik-sim")],
            ),
            ("mosaik-driver-tokio", vec![on("mosaik-driver"), on("tokio")]),
            ("mosaik-sim", vec![on("mosaik-proto")]),
            ("mosaik", vec![on("mosaik-driver-tokio")]),
        ]));
        assert_eq!(texts(&found), [""; 0]);
    }

    #[test]
    fn forbidden_ways_are_found() {
        let found = manifests(&graph(vec![
            ("mosaik-proto", vec![on("mosaik-sim"), on("tokio"), on("getrandom")]),
            (
                "mosaik-driver",
                vec![on("tokio"), Ask { features: vec!["runtime-tokio".into()], ..on("quinn") }],
            ),
            (
                "mosaik-driver-smol",
                vec![
                    on("mosaik-driver-tokio"),
                    on("async-io"),
                    Ask { features: vec!["runtime-smol".into()], ..on("quinn") },
                ],
            ),
            ("mosaik-driver-tokio", vec![dev("xtask")]),
            ("mosaik-sim", vec![]),
            ("mosaik-new", vec![]),
            ("xtask", vec![]),
        ]));
        let expected = [
            "mosaik-proto: may not depend on mosaik-sim",
            "mosaik-proto: mosaik-sim is not an allowed dependency",
            "mosaik-proto: tokio is not an allowed dependency",
            "mosaik-proto: getrandom must be optional",
            "mosaik-driver: tokio is an async runtime, which this package may not use",
            "mosaik-driver: quinn/runtime-tokio pulls in an async runtime",
            "mosaik-driver-smol: may not depend on mosaik-driver-tokio",
            "mosaik-driver-smol: quinn/runtime-smol pulls in an async runtime",
            "mosaik-driver-tokio: may not depend on xtask",
            "mosaik-new: no rule says what it may depend on; add one to tools/xtask/src/deps.rs",
        ];
        assert_eq!(texts(&found), expected);
    }

    #[test]
    fn a_runtime_may_stand_under_quinn_alone() {
        let tree = "0driver v1\n1quinn v0.11\n2tokio v1 (*)\n1metrics v1\n2hyper v1\n3tokio v1\n";
        let found = texts(&in_tree("driver", tree, &RUNTIMES, &SHELTERS));
        assert_eq!(found, ["driver: depends on tokio through driver > metrics > hyper > tokio"]);
        assert_eq!(in_tree("driver", tree, &RUNTIMES, &[]).len(), 2);
    }
}
