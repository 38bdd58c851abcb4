//! The exchange of type schemas (GRP-81) and of the layouts of commands (GRP-87) between members.

use alloc::{format, string::String, sync::Arc};

use super::{bond::Bond, frames};
use crate::{
    groups::{GroupConfig, Schema, context::Cx},
    ids::{GroupId, PeerId},
    schema::layout::history::LayoutHistory,
    wire::{self, CloseCode},
};

/// The schema of this member, and the group id that all versions of its types share.
#[derive(Clone, Debug)]
struct Versioned {
    family: GroupId,
    schema: Arc<Schema>,
}

/// What this member knows about its types. The result of each comparison is kept in the bond.
#[derive(Debug, Default)]
pub(in crate::groups) struct Types {
    versioned: Option<Versioned>,
    /// The layouts that the commands in this member's log may have, if its own is known.
    layouts: Option<LayoutHistory>,
}

impl Types {
    pub(super) fn new(config: &GroupConfig) -> Self {
        let family = config.alias.unwrap_or(config.id);
        let versioned = config.schema.clone().map(|schema| Versioned { family, schema });
        Self { versioned, ..Self::default() }
    }

    /// Sets the layouts of this member's commands, or adds those that its store has recorded.
    pub(in crate::groups) fn add_layouts(&mut self, layouts: LayoutHistory) {
        match &mut self.layouts {
            Some(ours) => _ = ours.extend(&layouts),
            None => self.layouts = Some(layouts),
        }
    }

    /// Returns true if there is anything to compare.
    pub(super) const fn are_known(&self) -> bool {
        self.versioned.is_some() || self.layouts.is_some()
    }

    /// Returns the code with which the bond with an incompatible member is refused.
    pub(in crate::groups) const fn mismatch_code(&self) -> CloseCode {
        if self.layouts.is_some() {
            CloseCode::GROUP_OTHER_TYPE
        } else {
            CloseCode::GROUP_NOT_ALLOWED
        }
    }

    /// GRP-81: sends our schema. Only peers that use the family id can read the frame.
    pub(super) fn send_schema(&self, peer: &PeerId, bond: &mut Bond, cx: &mut Cx<'_>) {
        let Some(Versioned { family, schema }) = &self.versioned else { return };
        let listed = cx.env.catalog.get(peer).is_some_and(|entry| entry.is_in(family));
        if listed || bond.prover.group == *family {
            bond.main.put(frames::SCHEMA, &wire::encode(&**schema), cx);
        }
    }

    /// Returns why a peer's schema is incompatible with ours, if it is.
    pub(super) fn compare_schema(&self, peer: &PeerId, theirs: &Schema) -> Option<String> {
        let mismatch = self.versioned.as_ref()?.schema.mismatch(theirs)?;
        Some(mismatch.explain(format!("on member {peer}")))
    }

    /// Compares the layouts that an authenticated peer has sent, and sends ours unless it has them.
    /// Returns ours if the peer's have extended them.
    pub(super) fn exchange_layouts(
        &mut self,
        peer: &PeerId,
        bond: &mut Bond,
        cx: &mut Cx<'_>,
    ) -> Option<&LayoutHistory> {
        let ours = self.layouts.as_mut()?;
        let theirs = bond.layouts.take();
        if !core::mem::replace(&mut bond.has_our_layouts, true) {
            bond.main.put(frames::LAYOUTS, &wire::encode(ours), cx);
        }
        let theirs = theirs?;
        bond.mismatch = ours.mismatch(&theirs, peer);
        (bond.mismatch.is_none() && ours.extend(&theirs)).then_some(ours)
    }
}
