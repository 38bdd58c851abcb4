//! The zone-only part of a peer record, which the peer sends only to members of its zones.

use alloc::{collections::BTreeSet, vec::Vec};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    ids::{FunctionId, GroupId, StreamId},
    limits,
    wire::{self, DecodeError},
};

/// The streams, groups and functions that a peer has in zones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Hidden {
    pub(super) streams: BTreeSet<StreamId>,
    pub(super) groups: BTreeSet<GroupId>,
    pub(super) functions: BTreeSet<FunctionId>,
}

/// The wire form of one stream, group or function that is advertised within a zone.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum HiddenItem {
    Stream(StreamId),
    Group(GroupId),
    Function(FunctionId),
}

impl Hidden {
    /// Encodes the payload of a `HIDDEN` frame. Items beyond [`limits::HIDDEN_ITEMS`] are omitted.
    pub(super) fn encode(&self) -> Bytes {
        let streams = self.streams.iter().copied().map(HiddenItem::Stream);
        let groups = self.groups.iter().copied().map(HiddenItem::Group);
        let functions = self.functions.iter().copied().map(HiddenItem::Function);
        let items = streams.chain(groups).chain(functions);
        let mut payload = Vec::new();
        items.take(limits::HIDDEN_ITEMS).for_each(|item| wire::encode_into(&item, &mut payload));
        payload.into()
    }

    /// Builds the set from decoded items. Duplicates are an error.
    pub(super) fn of(items: Vec<HiddenItem>) -> Result<Self, DecodeError> {
        let mut hidden = Self::default();
        for item in items {
            let new = match item {
                HiddenItem::Stream(stream) => hidden.streams.insert(stream),
                HiddenItem::Group(group) => hidden.groups.insert(group),
                HiddenItem::Function(function) => hidden.functions.insert(function),
            };
            new.ok_or(DecodeError)?;
        }
        Ok(hidden)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.streams.is_empty() && self.groups.is_empty() && self.functions.is_empty()
    }
}
