//! Tracks the zones (ticket-protected namespaces) in which this node has streams, groups or
//! functions.

use std::collections::BTreeSet;

use mosaik_proto::{
    discovery::{EntryError, Presence},
    ids::{CallerId, ConsumerId, FunctionId, GroupId, StreamId, UniqueId},
    internal::sorted::SortedMap,
    limits,
    tickets::Zone,
};

/// A stream, group or function that this node has in a zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ZoneResource {
    /// A stream that this node produces.
    Stream(StreamId),
    /// A consumer. It is not advertised, but makes the node discover the zone's members.
    Consumer(ConsumerId),
    /// A group that this node has joined.
    Group(GroupId),
    /// A function that this node serves.
    Function(FunctionId),
    /// A caller of a function. It is not advertised, but makes the node discover the zone's
    /// members.
    Caller(CallerId),
}

/// The zones that this node uses. A zone is removed together with its last [`ZoneResource`].
#[derive(Debug, Default)]
pub(crate) struct Zones {
    /// The zones by signature. Two definitions with the same name are separate zones, so neither
    /// weakens the other's access control.
    zones: SortedMap<UniqueId, Zone>,
    resources: SortedMap<ZoneResource, UniqueId>,
}

impl Zones {
    /// Adds a stream, group or function to a zone.
    pub(crate) fn enter(&mut self, zone: &Zone, resource: ZoneResource) {
        let signature = zone.signature();
        self.zones.entry(signature).or_insert_with(|| zone.clone());
        self.resources.insert(resource, signature);
    }

    /// Removes a stream, group or function from its zone. Returns that zone, if it was in one.
    pub(crate) fn leave(&mut self, resource: &ZoneResource) -> Option<Zone> {
        let signature = self.resources.remove(resource)?;
        if self.resources.values().any(|other| *other == signature) {
            self.zones.get(&signature).cloned()
        } else {
            self.zones.remove(&signature)
        }
    }

    /// Fails if the advertisement for the members of `zone` has no room for `stream`.
    pub(crate) fn check_room(&self, zone: &Zone, stream: StreamId) -> Result<(), EntryError> {
        let signature = zone.signature();
        let others = self.resources.iter().filter(|(resource, of)| {
            **of == signature
                && **resource != ZoneResource::Stream(stream)
                && !matches!(resource, ZoneResource::Consumer(_) | ZoneResource::Caller(_))
        });
        let items = others.count() + 1;
        let list = "streams, groups and functions in one zone";
        (items <= limits::HIDDEN_ITEMS).ok_or(EntryError::TooMany { list, items })
    }

    /// Returns true if `resource` is in the zone with this signature.
    pub(crate) fn has(&self, zone: &UniqueId, resource: &ZoneResource) -> bool {
        self.resources.get(resource) == Some(zone)
    }

    /// Returns the ids that a stream or function would have in the zones of this node.
    pub(crate) fn ids_of(&self, id: &UniqueId) -> BTreeSet<UniqueId> {
        self.zones.values().map(|zone| zone.id_of(id)).collect()
    }

    /// Returns what the core must advertise in each zone.
    pub(crate) fn presences(&self) -> Vec<Presence> {
        let mut all: SortedMap<_, _> = self
            .zones
            .iter()
            .map(|(signature, zone)| {
                let zone = zone.clone();
                let (streams, groups, functions) = Default::default();
                (signature, Presence { zone, streams, groups, functions })
            })
            .collect();
        for (resource, signature) in &self.resources {
            let Some(presence) = all.get_mut(signature) else { continue };
            match resource {
                ZoneResource::Stream(stream) => drop(presence.streams.insert(*stream)),
                ZoneResource::Group(group) => drop(presence.groups.insert(*group)),
                ZoneResource::Function(function) => drop(presence.functions.insert(*function)),
                ZoneResource::Consumer(_) | ZoneResource::Caller(_) => {}
            }
        }
        all.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use mosaik_proto::{
        discovery::PeerEntry,
        tickets::{Expiration, InvalidTicket, TicketValidator},
    };

    use super::*;

    struct RejectAll(u8);

    impl TicketValidator for RejectAll {
        fn class(&self) -> UniqueId {
            UniqueId::from_u8(self.0)
        }
        fn signature(&self) -> UniqueId {
            UniqueId::from_u8(self.0)
        }
        fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
            Err(InvalidTicket)
        }
    }

    #[test]
    fn str_71_a_full_zone_has_no_room_for_another_stream() {
        let [full, other] = [1, 2].map(|n| Zone::new("a", RejectAll(n)));
        let mut zones = Zones::default();
        zones.enter(&full, ZoneResource::Consumer(ConsumerId(1)));
        for stream in (0..limits::HIDDEN_ITEMS).map(UniqueId::from_usize) {
            zones.enter(&full, ZoneResource::Stream(stream));
        }
        let new = UniqueId::from("new");
        assert!(zones.check_room(&full, new).is_err());
        assert_eq!(zones.check_room(&full, UniqueId::from_usize(0)), Ok(()), "it is listed");
        assert_eq!(zones.check_room(&other, new), Ok(()));
    }

    #[test]
    fn a_zone_is_removed_with_its_last_resource() {
        let [a, other_a] = [1, 2].map(|n| Zone::new("a", RejectAll(n)));
        let [stream, group] = [1, 2].map(UniqueId::from_u8);
        let mut zones = Zones::default();
        zones.enter(&a, ZoneResource::Stream(stream));
        zones.enter(&a, ZoneResource::Group(group));
        zones.enter(&other_a, ZoneResource::Consumer(ConsumerId(1)));
        assert_eq!(zones.presences().len(), 2, "one name, two definitions");
        assert!(
            zones.has(&a.signature(), &ZoneResource::Stream(stream))
                && !zones.has(&other_a.signature(), &ZoneResource::Stream(stream))
        );
        assert!(zones.leave(&ZoneResource::Consumer(ConsumerId(1))).is_some());
        let [presence] = &*zones.presences() else { panic!("one zone is left") };
        assert_eq!((presence.streams.len(), presence.groups.len()), (1, 1));
        assert!(zones.leave(&ZoneResource::Stream(stream)).is_some());
        assert!(zones.leave(&ZoneResource::Group(group)).is_some());
        assert!(zones.leave(&ZoneResource::Group(group)).is_none());
        assert!(zones.presences().is_empty());
    }
}
