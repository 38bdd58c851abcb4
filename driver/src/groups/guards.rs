//! Warns of guards that a further `join` of an open group cannot add.

use std::{any::TypeId, sync::Arc};

use mosaik_proto::{raft::Founders, tickets::TicketValidator};

use super::config::GroupConfig;

/// The restrictions that one builder asks for.
pub(super) struct Guards {
    pub(super) predicate_types: Vec<TypeId>,
    pub(super) validators: Vec<Arc<dyn TicketValidator>>,
    pub(super) founders: Option<Founders>,
}

impl Guards {
    /// Logs each guard that the running member lacks.
    pub(super) fn warn_if_ignored(&self, member: &GroupConfig) {
        let has_predicate = |wanted: &TypeId| member.predicate_types.contains(wanted);
        let has_validator = |wanted: &Arc<dyn TicketValidator>| {
            let mut applied = member.validators.iter();
            applied.any(|it| Arc::ptr_eq(it, wanted) || it.signature() == wanted.signature())
        };
        let guards = [
            ("require", self.predicate_types.iter().all(has_predicate)),
            ("require_ticket", self.validators.iter().all(has_validator)),
            ("with_founders", self.founders.as_ref().is_none_or(|it| *it == member.founders)),
        ];
        for (method, is_applied) in guards {
            if !is_applied {
                tracing::warn!(
                    group = %member.title(),
                    "`{method}` has no effect, because this node already has the group open without \
                     it; set it where the group is first opened"
                );
            }
        }
    }
}
