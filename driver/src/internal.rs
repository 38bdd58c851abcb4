//! What the other mosaik crates use, and programs do not. Not a stable API.

#[cfg(feature = "conformance")]
pub use crate::conformance::transport_without_node::{StandaloneChannel, StandaloneLink};
#[cfg(feature = "prometheus")]
pub use crate::telemetry::prometheus::serve as serve_metrics;
pub use crate::{
    data_dir::schema::{Versioned, name_conflict},
    datum::{Canonical, nth_placeholder, placeholder_count, read_limited, tuple_elements},
    functions::streaming_client::Offer,
    groups::{
        client::{
            caller::{DroppedWrite, WriteContext, WriteLoad, task_number, thread_number},
            deadline::{ForClient, for_client},
            write_options::{Gate, IsRefusal, Revised, Revision, WriteOptions},
            write_scope::{UnsentWrite, WriteScope},
        },
        member::{
            LocalMember,
            interface::{CollectionMachine, OpenClaim},
        },
        sessions::{deleted_locks::LockLease, drain::Stopping, renewal::SessionHold},
    },
    network::{readiness::NetworkDraining, remote_workers::WorkerTasks},
    panic_scope::PanicScope,
    quic::start::start_simulated,
    runtime::tcp::TcpProblem,
    shared::guards::Check,
    sync::{
        budget::Budget,
        watch::{Watched, lock},
    },
    telemetry::{
        expiry::{Deadlines, ExpiryNotice},
        id_names::declare,
        job_queues::QueueMetrics,
    },
    transport::quic::{
        direct::{LinkHook, SimulatedHost, Sockets},
        packet_queue::PacketQueue,
    },
};

/// The address books of this process and this host.
pub mod book {
    pub use crate::bootstrap::address_book::*;
}

/// The shares of the process's file descriptors.
pub mod descriptors {
    pub use crate::runtime::descriptors::*;
}

/// The untyped replicas of eventual collections.
pub mod eventual {
    pub use crate::eventual::*;
}

/// The recent changes of a collection, for its watchers.
pub mod journal {
    pub use crate::journal::*;
}

/// The budget for memory that a node holds besides its content.
pub mod memory {
    pub use mosaik_proto::internal::admission::Purpose;
    pub use mosaik_storage::internal::{Charge, Estimate, Evict, Memory, Replaced, StateMark};
}

/// Code that applications do not compile again.
pub mod outlined {
    pub use crate::outlined::*;
}

/// The constants of the QUIC transport, with which tests and benchmarks compare.
pub mod quic {
    pub use crate::transport::quic::{config::*, mtu::MTU_MAX};
}

/// The queue of tasks that were woken.
pub mod ready_queue {
    pub use crate::runtime::ready_queue::*;
}

pub mod audit {
    use mosaik_proto::ids::GroupId;

    use crate::groups::DataAtRisk;
    pub use crate::groups::audit::{NOT_SAVED, closed_reason, unreadable};

    /// Describes a closed store that lists this node as a voter.
    pub fn voter_at_risk(id: GroupId, name: Option<String>) -> DataAtRisk {
        DataAtRisk::of_voter(id, name)
    }
}

pub mod backup {
    use crate::backup::{Phase, Progress};
    pub use crate::backup::{
        confirmation::Confirmation,
        file::{Parser, Writer},
        prefix::{describe_intact, find_prefix},
        restoring::{check_restore, finish_interrupted, holder},
        saving::{Saving, describe, save_groups},
    };

    /// Returns the progress of a backup that another node is saving.
    pub const fn saving_progress(done: u64, total: u64) -> Progress {
        Progress { phase: Phase::Saving, done, total }
    }
}

pub mod channel_dir {
    pub use crate::groups::control::channel_dir::{is_channel, sweep};
}

pub mod closed_store {
    pub use crate::groups::persist::closed_store::all;
}

pub mod control {
    use std::sync::Arc;

    pub use crate::groups::control::{
        client::GRACE,
        clock::Clock,
        command_line::quote,
        message::{Request, Scope},
        on_demand::OPEN_DELAY,
    };
    use crate::{groups::control::Responder, network::Network};

    /// Returns the access to a node's groups for commands that run in that node.
    pub fn responder(network: &Network) -> Responder {
        let registry = Arc::clone(&network.groups().registry);
        Responder::new(registry, Arc::clone(network.eventual()) as _)
    }
}

pub mod data_dir {
    pub use crate::data_dir::{
        ownership::give_to_node,
        store_label::{About, store_id},
        unfinished::{RestoreMark, Unfinished},
    };
}

pub mod room {
    pub use crate::backup::room::{copy_bytes, free, is_ample, set_aside_files};
}

pub mod saved_members {
    pub use crate::bootstrap::saved_members::{addresses, names};
}

/// The thread of a store, and the disk below a `Wal`, for the simulator and benchmarks.
pub mod storage {
    pub use mosaik_storage::{Report, StoreThread, Task, disk};
}

pub mod store_removal {
    pub use crate::data_dir::store_removal::{aside, set_aside};
}

pub mod tombstone_file {
    pub use crate::data_dir::tombstone_file::load;
}

/// The parsers for a node's settings, which the CLI's options share with the environment.
pub mod values {
    pub use crate::network::environment::values::*;
}
