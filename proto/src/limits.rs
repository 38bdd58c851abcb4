//! The limits and timeouts that applications and custom drivers can observe.
//!
//! Their names are stable, and their values may change between releases. The source has the
//! internal ones too, each with its unit and its reason.

mod collections;
mod discovery;
mod encoding;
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
    collections::MEMBER_PROBE,
    discovery::{DRIFT_MAX, ENTRY_BYTES, ENTRY_LIST, ENTRY_TICKETS, LONELY_AFTER},
    encoding::{NESTING, NESTING_STACK_BYTES},
    eventual::{EVENTUAL_ENTRY_COST, EVENTUAL_LINGER, EVENTUAL_REPLICAS},
    functions::{CALL_BYTES, CALL_KEY_RETENTION, KEYS_KEPT},
    gossip::{CHECK_TIMEOUT, LINK_TIMEOUT, PING_INTERVAL, QUIET_PING_INTERVAL},
    groups::{
        ANSWER_BYTES, APPEND_BYTES, APPLY_BYTES, COMMAND_BYTES, COMMANDS_QUEUED_BYTES,
        FETCH_WINDOW, GROUP_READS, GROUPS, LOG_BYTES, MAX_VOTERS, SCHEMA_BYTES,
        STORE_BACKLOG_BYTES, VOTERS,
    },
    links::{CHANNEL_DEBT, CHANNELS_PER_LINK, DRAIN_REPORT, HANDSHAKES, LINKS},
    node::{FINDINGS, REPORT_TOPICS},
    operations::OPEN_GRACE,
    secrets::{SECRET_GRACE, SECRETS},
    storage::{BACKUP_BARRIER, SNAPSHOT_CHUNK},
    streams::{
        BUFFER_ITEMS, DELIVERY, GRANT_BYTES, GRANT_ITEMS, ITEM_BYTES, JOB_DELIVERIES, STREAMS,
        TAIL_BYTES, TAIL_ITEMS, WINDOW_BYTES, WINDOW_ITEMS, WORKER_JOBS,
    },
};

pub(crate) use self::preference::*;

// All others are public only for the other crates of mosaik.
#[doc(hidden)]
pub use self::{
    collections::*, discovery::*, eventual::*, functions::*, gossip::*, groups::*, links::*,
    node::*, operations::*, reach::*, secrets::*, storage::*, streams::*, tcp::*, windows::*,
};
