//! What the other mosaik crates use, and programs do not. Not a stable API.

pub use crate::{
    audit::{AUDIT_TARGET, Audit, AuditEntry, Caller},
    client::{
        forwarder::{Forwarder, Pieces, Reply},
        import::Import,
        scope::{LIMITED_MEMBERS, ignores_rights, is_delegate_accepted, members_are_limited},
    },
    error::Reason,
    memory::Reservation,
    operations::{Argument, ArgumentType, Class, Operation, Verb},
    rights::{InvalidNames, NameSet, Rights},
    surrogates::LoneSurrogate,
    wire::{MAX_BATCH_BYTES, MAX_NAMES, MAX_REQUEST_BYTES},
};
