//! What the other mosaik crates need of this one. Not a stable API.

pub use crate::{
    collections::{
        btree::Tree,
        housekeeping::Housekeeping,
        queue::{
            deadlines::{Deadlines, logged_ms},
            follow_ups::Steps,
        },
    },
    discovery::{used_names::UsedName, validate::Verifier},
    eventual::{
        behind::BEHIND_FOR_MEMORY, content::IntoIter, state::moving_snapshot::MovingSnapshot,
    },
    functions::events::Progress,
    groups::{
        bonds::key::GroupTerms,
        commands::{control::is_snapshot_marker, hold::Hold, last_command},
        deleted_leases::DeletedLease,
        store_marks::{COPIED_STORE, LOST_STORE},
        write_history::WriteHistory,
    },
    ids::hex::Hex,
    links::{
        accept_queue::{AcceptQueue, Turn},
        link_limits::HandshakeSlot,
        rtt_monitor::{RttMonitor, RttReport},
    },
    node::verdict::Verdict,
    raft::placement::Placement,
    reach::{address_votes::is_private, flow::Flow, transports::Transports},
    safety::{
        closed_stores, deletion, expiry_check, holder_wait, lease, readiness, redundancy, step_once,
    },
    schema::{
        layout::{Layout, Misreading, history::LayoutHistory},
        layouts::Layouts,
    },
    streams::{records::same_credentials, requests::Milestone, type_matching::StreamType},
    support::unique_keys::{FieldName, UniqueKeys},
    tickets::check_cache::Recent,
    wire::{
        codec::encoded_len,
        frame::{FrameError, FrameReader, header},
        slices::{RECEIVE_BUFFER_BYTES, unpin_chunks},
    },
};

/// The abilities that only drivers need to name.
pub mod abilities {
    use crate::discovery::Abilities;

    /// What every node on the built-in driver advertises, whatever its settings.
    pub const BUILT_IN: Abilities =
        Abilities::OURS.and(Abilities::DELETION).and(KNOWN_DATA).and(GUARDED_WRITES);
    /// The node applies the gated commands of collections.
    pub const GUARDED_WRITES: Abilities = Abilities::GUARDED_WRITES;
    /// The node has a data directory.
    pub const DATA_DIR: Abilities = Abilities::DATA_DIR;
    /// An operator has set stores aside on the node.
    pub const FORGOT_STORES: Abilities = Abilities::FORGOT_STORES;
    /// The node knows that its network was founded.
    pub const FOUNDED: Abilities = Abilities::FOUNDED;
    /// The node has stored commands.
    pub const HAS_COMMANDS: Abilities = Abilities::HAS_COMMANDS;
    /// The node has refused to open a log.
    pub const REFUSED_LOG: Abilities = Abilities::REFUSED_LOG;
    /// The node says in its record which data it has, and knows of.
    pub const KNOWN_DATA: Abilities = Abilities::KNOWN_DATA;
    /// The data directory was restored from a backup.
    pub const RESTORED: Abilities = Abilities::RESTORED;
}

/// What a node says in its record about its own data, and that of its peers.
pub mod known_data {
    pub use crate::discovery::known_data::*;
}

/// Socket addresses with their transport.
pub mod address {
    pub use crate::support::address::*;
}

/// The admission of writes by the room in memory and on disk.
pub mod admission {
    pub use crate::admission::*;
}

/// The schedules of the address books.
pub mod books {
    pub use crate::books::*;
}

/// When obsolete data is worth a snapshot.
pub mod compaction {
    pub use crate::compaction::*;
}

/// Guests that call functions on behalf of another key.
pub mod delegation {
    pub use crate::discovery::entry::delegation::{authorized_id, delegate};
}

/// The frames of discovery, its checks of records, and the status of its search.
pub mod discovery {
    pub use crate::discovery::{
        entry::UnverifiedEntry, obstacles::SearchObstacles, peer_search::SearchStatus,
        validate::EntryRules,
    };

    /// The kinds of frames.
    pub mod frames {
        pub use crate::discovery::frames::*;
    }
}

/// The mapping of a port on the router.
pub mod gateway {
    pub use crate::gateway::*;
}

/// The checks of invariants.
pub mod invariants {
    pub use crate::support::invariants::*;
}

/// The memory of a journal, and its pages.
pub mod journal {
    pub use crate::collections::journal::ext::*;
}

/// The runs of periodic jobs.
pub mod schedule {
    pub use crate::collections::queue::schedule::*;
}

/// Maps, sets and sorting that compile to little code.
pub mod sorted {
    pub use crate::support::sorted::*;
}

/// Links and bulk data over TCP.
pub mod tcp {
    pub use crate::tcp::*;
}

/// What nodes and validators know of each other.
pub mod validators {
    pub use crate::tickets::{revoked::*, validator::applies_all};
}

/// What validators need that expires.
pub mod expiring {
    pub use crate::tickets::validator::ExpiringInput;
}
