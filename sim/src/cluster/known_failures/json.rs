//! The known failures of JSON access.

use super::KnownFailure;
use crate::cluster::{
    action::Action::Recreate,
    environment::Factor,
    ledger::Rule::{Durability, NoSilentGap},
};

pub(super) const SILENT_TAIL: KnownFailure = KnownFailure {
    name: "silent-tail",
    description: "a tail reports a lost producer only with the next item of another one",
    matches: |run| {
        let may_lose_producer = run.has_had(Factor::Partitions) || run.has_had(Factor::Zone);
        run.breaks(NoSilentGap) && run.says("a tail has neither item") && may_lose_producer
    },
};

pub(super) const DELETED_NAME_STAYS_DEAD: KnownFailure = KnownFailure {
    name: "deleted-name-stays-dead",
    description: "until its node restarts, an `Api` answers `not_found` for a recreated collection",
    matches: |run| {
        run.breaks(Durability)
            && run.says("in a read of one item, acknowledged writes are missing")
            && run.was_deleted()
            && run.journal.action() == Some(Recreate)
    },
};
