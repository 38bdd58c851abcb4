//! What the other mosaik crates use, and programs do not. Not a stable API.

pub use crate::{
    audience::AudienceExt,
    client::{
        ClientExt,
        forwarder::{Forwarder, Pieces, Reply},
        import::{ClientImports, Import},
        lines::LinesExt,
        scope::{is_delegate_accepted, members_are_limited},
    },
    memory::Reservation,
    operations::{Class, Verb},
    wire::MAX_BATCH_BYTES,
};
