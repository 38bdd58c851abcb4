//! The quick tests: a selection from `all.rs` that covers every feature of the library.
//!
//! They run without optimization, and start no example. A new feature adds one of its files here.

#![allow(dead_code, reason = "some helpers serve only the tests that are left out")]

mod common;
mod support;

mod access {
    mod calls;
}

mod api {
    mod function_streams;
    mod functions;
    mod ids;
    mod prelude;
    mod runtimes;
    mod secret_files;
    mod seed_lists;
    mod stream_macro;
    mod tickets;
}

mod collections {
    mod accessors;
    mod backup;
    mod basic_operations;
    mod cluster;
    mod deletion {
        mod files;
        pub(super) mod hosts;
        mod in_store;
    }
    mod deployment_helpers;
    mod eventual;
    mod failure_scopes;
    mod leases;
    mod locks;
    mod logs;
    mod map_transactions;
    mod map_versions;
    mod queues;
    mod recovery;
    mod replication;
    mod stores;
    mod type_changes;
    mod watching;
}

mod discovery {
    mod admission;
    mod bootstrap;
    mod corridors;
    mod relay;
    mod secrets;
    mod tcp;
    mod zones;
}

mod embed {
    mod own_loop;
    mod peers;
    mod settings;
    mod shutdown;
    mod tasks;
}

mod groups {
    mod basic_operations;
    mod command_results;
    mod durable;
    mod leader;
    mod singleton;
    mod streamed_snapshots;
}

mod preferences {
    mod callers;
    mod star;
}

#[cfg(unix)]
mod processes {
    mod data_dir;
    mod dht_and_port_mapping;
    mod restart;
}

mod streams {
    #[cfg(feature = "tdx")]
    mod attested;
    mod closing;
    mod conditions;
    mod delivery;
    mod replay;
    mod sink;
    mod tickets;
    mod undelivered;
    mod workers;
}

mod telemetry {
    mod health;
    mod prometheus;
    mod traces;
}
