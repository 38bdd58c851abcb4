//! The guides of the manual. Start with the [`tutorial`].
//!
//! # Other pages
//!
//! The concepts (`docs/concepts.md`), the pages on operations (security, the runbook, upgrades), the
//! reference (guarantees, CLI, metrics) and the other internals are in the repository.
//! `docs/README.md` is their index.

/// Publishes a guide as a module. Its examples are tested if every `$feature` is enabled.
///
/// Guides use reference-style links. Markdown takes the first definition of a label, so those in
/// `links.txt` replace the guide's own file paths with rustdoc paths.
macro_rules! guide {
    ($module:ident, $file:literal $(, $feature:literal)*) => {
        #[cfg(any(not(doctest), all(feature = "tokio" $(, feature = $feature)*)))]
        #[allow(rustdoc::redundant_explicit_links, reason = "the guides are read as Markdown too")]
        #[doc = concat!(include_str!("manual/links.txt"), include_str!(concat!("../docs/", $file)))]
        pub mod $module {}
    };
}

guide!(tutorial, "guides/tutorial.md", "json", "prometheus");
guide!(cluster_without_rust, "guides/cluster-without-rust.md", "json");
guide!(discovery, "guides/discovery.md");
guide!(streams, "guides/streams.md");
guide!(job_queues, "guides/job-queues.md");
guide!(services, "guides/services.md", "json");
guide!(event_logs, "guides/event-logs.md");
guide!(functions, "guides/functions.md");
guide!(collections, "guides/collections.md");
guide!(eventual_collections, "guides/eventual-collections.md");
guide!(groups, "guides/groups.md");
guide!(failover, "guides/failover.md");
guide!(testing, "guides/testing.md", "json");
guide!(keys_and_values, "guides/keys-and-values.md");
guide!(changing_types, "guides/changing-types.md");
guide!(json_access, "guides/json-access.md", "json");
guide!(scripts, "guides/scripts.md", "json");
guide!(http, "guides/http.md");
guide!(tickets, "guides/tickets.md");
guide!(zones, "guides/zones.md");
guide!(attestation, "guides/attestation.md", "tdx");
guide!(own_loop, "guides/own-loop.md", "smol");
guide!(traces, "guides/traces.md", "otel");
guide!(runtimes, "guides/runtimes.md", "smol");
guide!(write_your_own_driver, "internals/write-your-own-driver.md");
guide!(cores, "internals/cores.md");
guide!(coming_from_0_4, "guides/coming-from-0.4.md");

/// Compiles the examples of the other pages.
#[cfg(all(doctest, feature = "tokio"))]
mod pages {
    #[doc = include_str!("../README.md")]
    struct Readme;
    #[doc = include_str!("../docs/internals/simulator.md")]
    struct Simulator;
    #[cfg(feature = "prometheus")]
    #[doc = include_str!("../docs/operations/checklist.md")]
    struct Checklist;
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
