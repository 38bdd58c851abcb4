//! The guides of the manual. Start with the [`tutorial`].
//!
//! # Other pages
//!
//! The concepts (`docs/concepts.md`), the pages on operations (security, the runbook, upgrades), the
//! reference (guarantees, CLI, metrics) and the internals are in the repository. `docs/README.md` is
//! their index.

/// Publishes a guide as a module. Its examples are tested if every `$feature` is enabled.
///
/// Guides use reference-style links. Markdown takes the first definition of a label, so those in
/// `links.txt` replace the guide's own file paths with rustdoc paths.
macro_rules! guide {
    ($module:ident, $file:literal $(, $feature:literal)*) => {
        #[cfg(any(not(doctest), all(feature = "tokio" $(, feature = $feature)*)))]
        #[doc = concat!(include_str!("manual/links.txt"), include_str!(concat!("../docs/guides/", $file)))]
        pub mod $module {}
    };
}

guide!(tutorial, "tutorial.md", "json", "prometheus");
guide!(cluster_without_rust, "cluster-without-rust.md", "json");
guide!(streams, "streams.md");
guide!(job_queues, "job-queues.md");
guide!(event_logs, "event-logs.md");
guide!(functions, "functions.md");
guide!(collections, "collections.md");
guide!(eventual_collections, "eventual-collections.md");
guide!(groups, "groups.md");
guide!(testing, "testing.md");
guide!(changing_types, "changing-types.md");
guide!(json_access, "json-access.md", "json");
guide!(scripts, "scripts.md", "json");
guide!(http, "http.md");
guide!(tickets, "tickets.md");
guide!(zones, "zones.md");
guide!(attestation, "attestation.md", "tdx");
guide!(own_loop, "own-loop.md", "smol");
guide!(traces, "traces.md", "otel");
guide!(runtimes, "runtimes.md", "smol");
guide!(write_your_own_driver, "write-your-own-driver.md");
guide!(cores, "cores.md");
guide!(coming_from_0_4, "coming-from-0.4.md");

/// Compiles the examples of the other pages.
#[cfg(all(doctest, feature = "tokio"))]
mod pages {
    #[doc = include_str!("../README.md")]
    struct Readme;
    #[doc = include_str!("../docs/internals/simulator.md")]
    struct Simulator;
    #[cfg(feature = "dht")]
    #[doc = include_str!("../docs/operations/dht-and-gateways.md")]
    struct DhtAndGateways;
    #[doc = include_str!("../docs/operations/hosts.md")]
    struct Hosts;
    #[doc = include_str!("../docs/operations/network-tuning.md")]
    struct NetworkTuning;
    #[doc = include_str!("../docs/operations/operating-groups.md")]
    struct OperatingGroups;
    #[doc = include_str!("../docs/operations/nat-traversal.md")]
    struct Reach;
    #[cfg(feature = "json")]
    #[doc = include_str!("../docs/operations/remote-administration.md")]
    struct RemoteAdministration;
    #[doc = include_str!("../docs/operations/runbook.md")]
    struct Runbook;
    #[doc = include_str!("../docs/operations/running-a-node.md")]
    struct RunningANode;
    #[doc = include_str!("../docs/operations/security.md")]
    struct Security;
    #[doc = include_str!("../docs/reference/cli.md")]
    struct Cli;
}
