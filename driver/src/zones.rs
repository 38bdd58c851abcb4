//! Zones: which of them this node takes part in, and with what.

use std::collections::BTreeMap;

use mosaik_proto::{
    discovery::Presence,
    ids::{CallerId, ConsumerId, FunctionId, GroupId, StreamId, UniqueId},
    tickets::Zone,
};

/// Something that this node has in a zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    /// A stream that it produces.
    Stream(StreamId),
    /// A stream that it consumes: nothing is said of it, but members are looked for.
    Consumer(ConsumerId),
    /// A group that it is in.
    Group(GroupId),
    /// A function that it serves.
    Function(FunctionId),
    /// A function that it calls: nothing is said of it, but members are looked for.
    Caller(CallerId),
}

/// The zones of a node. One lives as long as the node has something in it.
#[derive(Debug, Default)]
pub(crate) struct Zones {
    /// The zones by their signature: two definitions under one name are two zones here, and neither weakens the
    /// other.
    zones: BTreeMap<UniqueId, Zone>,
    parts: BTreeMap<Part, UniqueId>,
}

impl Zones {
    /// Puts something into a zone.
    pub(crate) fn enter(&mut self, zone: &Zone, part: Part) {
        let signature = zone.signature();
        self.zones.entry(signature).or_insert_with(|| zone.clone());
        self.parts.insert(part, signature);
    }

    /// Takes something out of its zone. False if it was in none.
    pub(crate) fn leave(&mut self, part: &Part) -> bool {
        let Some(signature) = self.parts.remove(part) else { return false };
        if !self.parts.values().any(|other| *other == signature) {
            self.zones.remove(&signature);
        }
        true
    }

    /// True if this is in exactly that zone.
    pub(crate) fn has(&self, zone: &Zone, part: &Part) -> bool {
        self.parts.get(part) == Some(&zone.signature())
    }

    /// All that the core has to know.
    pub(crate) fn presences(&self) -> Vec<Presence> {
        let mut all: BTreeMap<_, _> = self
            .zones
            .iter()
            .map(|(signature, zone)| {
                let zone = zone.clone();
                let (streams, groups, functions) = Default::default();
                (signature, Presence { zone, streams, groups, functions })
            })
            .collect();
        for (part, signature) in &self.parts {
            let Some(presence) = all.get_mut(signature) else { continue };
            match part {
                Part::Stream(stream) => drop(presence.streams.insert(*stream)),
                Part::Group(group) => drop(presence.groups.insert(*group)),
                Part::Function(function) => drop(presence.functions.insert(*function)),
                Part::Consumer(_) | Part::Caller(_) => {}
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

    struct Nobody(u8);

    impl TicketValidator for Nobody {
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
    fn a_zone_lasts_as_long_as_something_is_in_it() {
        let [a, other_a] = [1, 2].map(|n| Zone::new("a", Nobody(n)));
        let [stream, group] = [1, 2].map(UniqueId::from_u8);
        let mut zones = Zones::default();
        zones.enter(&a, Part::Stream(stream));
        zones.enter(&a, Part::Group(group));
        zones.enter(&other_a, Part::Consumer(ConsumerId(1)));
        assert_eq!(zones.presences().len(), 2, "one name, two definitions");
        assert!(
            zones.has(&a, &Part::Stream(stream)) && !zones.has(&other_a, &Part::Stream(stream))
        );
        assert!(zones.leave(&Part::Consumer(ConsumerId(1))));
        let [presence] = &*zones.presences() else { panic!("one zone is left") };
        assert_eq!((presence.streams.len(), presence.groups.len()), (1, 1));
        assert!(zones.leave(&Part::Stream(stream)) && zones.leave(&Part::Group(group)));
        assert!(!zones.leave(&Part::Group(group)));
        assert!(zones.presences().is_empty());
    }
}
