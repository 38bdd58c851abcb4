//! The conformance test suite for drivers: scenarios that run on any runtime and transport.
//!
//! A driver implements [`Harness`] in a test and calls the macro
//! [`conformance!`](macro@crate::conformance), which generates one `#[test]` per scenario:
//!
//! ```text
//! struct Tokio;
//! impl Harness for Tokio { /* a runtime, a transport, block_on */ }
//! mosaik_driver::conformance!(Tokio);
//! ```
//!
//! A scenario starts its nodes on a [`Bench`], which wraps the harness. The bench can drop
//! connections, move a node's wall clock and count its tasks, and it isolates the scenario's nodes
//! with their own discovery sources. So a scenario needs no privileges, and behaves the same on
//! sockets and in a simulator. Its name starts with the id of the rule in `docs/spec` that it
//! checks.
//!
//! Scenarios do not sleep to synchronize. They wait for a condition, for at most [`Bench::LIMIT`]
//! on the runtime's clock.
//!
//! [`Tap`] records the events and actions of a node. The [`scripts`] use it to check that a node's
//! actions are identical on every runtime.

mod clock;
mod fixture;
mod partitions;
mod polled_transport;
pub mod scenarios;
pub mod scripts;
mod transcript;
pub(crate) mod transport_without_node;

use std::future::Future;

#[doc(hidden)]
pub use self::transport_without_node::StandaloneTransport;
pub use self::{
    clock::BenchRuntime,
    fixture::{Bench, NodeOptions},
    partitions::{BenchLink, BenchRead, BenchTransport, BenchWrite},
    polled_transport::PolledTransport,
};
use crate::{Config, runtime::Runtime, transport::Transport};
pub use crate::{shared::event_tap::Tap, storage::store_factory::Stores};

/// A runtime and a transport to be tested.
pub trait Harness: Send + Sync + Sized + 'static {
    /// The runtime under test.
    type Runtime: Runtime;
    /// The transport under test. To test only a runtime, use [`PolledTransport`].
    type Transport: Transport;

    /// Creates a harness and runs a scenario to completion on its runtime, once or several times. A
    /// panic in the scenario must propagate to the caller.
    fn run<F>(scenario: impl Fn(Self) -> F)
    where
        F: Future<Output = ()> + Send + 'static;

    /// Creates the runtime handle for one node.
    fn runtime(&self) -> Self::Runtime;

    /// Creates a transport for a node with this configuration, on loopback or a simulated network.
    fn transport(&self, runtime: &Self::Runtime, config: &Config) -> Self::Transport;
}

/// Runs one scenario.
pub fn run<H: Harness, F>(scenario: impl Fn(Bench<H>) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    H::run(|harness| scenario(Bench::new(harness)));
}

/// Generates one `#[test]` for each scenario of the [conformance suite](mod@crate::conformance),
/// run by a [`Harness`](crate::conformance::Harness).
#[macro_export]
macro_rules! conformance {
    ($harness:ty) => {
        $crate::conformance! { @scenarios $harness;
            link_02_connect
            link_14_refuse
            link_01_another_network
            link_04_simultaneous_dial
            disc_12_sync
            disc_35_departure
            disc_31_a_lost_peer_comes_back
            str_04_given_up_anywhere
            str_05_back_pressure
            str_09_reconnect_and_resume
            str_10_predicates
            str_13_accepted_items_outlive_the_producer
            str_13_a_thousand_handles
            str_11_clock_jump
            str_22_one_struct_in_two_programs
            link_10_more_than_a_thousand_streams
            str_23_why_a_stream_has_nobody
            str_23_why_a_group_has_nobody
            dropped_sleeps_leave_nothing
            str_27_what_was_accepted_arrives
            str_61_a_shutdown_lets_a_consumer_finish
            str_62_a_closed_consumer_keeps_its_items
            str_29_each_item_goes_to_one_worker
            str_31_a_lost_link_costs_no_work
            str_35_a_hung_worker_loses_its_jobs
            node_02_shutdown_with_work_in_flight
            link_12_dropped_networks
            grp_30_commands_of_all_members
            raft_04_a_leader_is_cut_off
            grp_58_a_heartbeat_of_zero
            grp_24_shutdown_with_calls_in_flight
        }
        $crate::conformance! { @scripts $harness;
            script_connect
            script_foreign
            script_news
            script_consume
            script_produce
            script_departure
            script_shutdown
        }
    };
    (@$module:ident $harness:ty; $($name:ident)*) => {$(
        #[test]
        fn $name() {
            $crate::conformance::run::<$harness, _>($crate::conformance::$module::$name);
        }
    )*};
}
