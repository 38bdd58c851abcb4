//! The limits and timeouts that applications and custom drivers can observe.
//!
//! Their names are stable, and their values may change between releases. The source has the
//! internal ones too, each with its unit and its reason.

mod collections;
mod discovery;
mod eventual;
mod functions;
mod gossip;
mod groups;
mod links;
mod node;
mod operations;
mod preference;
mod reach;
mod secrets;
mod storage;
mod streams;
mod tcp;
mod windows;

// The limits that the documentation of a public item refers to.
pub use self::{
    collections::{JOURNAL_BYTES, LEASE_AGAIN, LOCK_UNCONFIRMED, MEMBER_PROBE, SNAPSHOT_PIECE},
    discovery::{
        DRIFT_MAX, ENTRY_BYTES, ENTRY_LIST, ENTRY_TICKETS, LONELY_AFTER, SILENCE_MAX,
        TOMBSTONE_LIFE,
    },
    eventual::{EVENTUAL_ENTRY_COST, EVENTUAL_LINGER, EVENTUAL_PART, EVENTUAL_REPLICAS},
    functions::{CALL_BYTES, KEYS_KEPT},
    gossip::{CHECK_TIMEOUT, LINK_TIMEOUT, PING_INTERVAL, QUIET_PING_INTERVAL},
    groups::{
        ANSWER_BYTES, APPEND_BYTES, APPLY_BYTES, COMMAND_BYTES, COMMANDS_HOLD,
        COMMANDS_QUEUED_BYTES, COMMIT_WORD, FETCH_WINDOW, GROUP_READS, GROUPS, LOG_BYTES,
        MAX_VOTERS, SCHEMA_BYTES, SPARE_HOLD, STORE_BACKLOG_BYTES, VOTERS,
    },
    links::{
        CHANNEL_DEBT, CHANNELS_PER_LINK, DRAIN_REPORT, HANDSHAKE_TIMEOUT, HANDSHAKES, LINKS,
        REDIAL_MAX, REDIAL_MIN,
    },
    node::{FINDINGS, HOPS, REPORT_TOPICS},
    operations::OPEN_GRACE,
    reach::{ROUND, SLEEP_MIN},
    secrets::{SECRET_GRACE, SECRETS},
    storage::{BACKUP_BARRIER, SEGMENT_BYTES, SNAPSHOT_CHUNK, STORE_CLOSE},
    streams::{
        BUFFER_ITEMS, DELIVERY, GRANT_BYTES, GRANT_ITEMS, ITEM_BYTES, JOB_DELIVERIES, LAG_TIMEOUT,
        SPANS_KEPT, STREAMS, TAIL_BYTES, TAIL_ITEMS, TICKET_CHECKS, TICKET_CHECKS_AGAIN,
        WINDOW_BYTES, WINDOW_ITEMS, WORKER_JOBS,
    },
    windows::{MEMORY_BUDGET, MEMORY_BUDGET_MIN},
};

pub(crate) use self::preference::*;

// All others are public only for the other crates of mosaik.
#[doc(hidden)]
pub use self::{
    collections::*, discovery::*, eventual::*, functions::*, gossip::*, groups::*, links::*,
    node::*, operations::*, reach::*, secrets::*, storage::*, streams::*, tcp::*, windows::*,
};
