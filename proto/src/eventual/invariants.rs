//! The invariants of [`Replicas`].

use super::Replicas;
use crate::support::invariants::{Check, Invariants};

impl Invariants for Replicas {
    fn check_invariants(&self, check: &Check) {
        self.timers.check_invariants(check);
        self.shared.channels.check_invariants(check);
        for (id, collection) in check.each(&self.collections) {
            collection.check_invariants(*id, &self.shared, check);
            assert_eq!(self.timers.at(id), collection.deadline(), "the timer of {id}");
        }
        for id in check.each(self.timers.keys()) {
            assert!(self.collections.contains_key(id), "the closed {id} has a timer");
        }
        for (peer, id) in check.each(self.shared.wants.iter()) {
            assert!(self.collections.contains_key(&id), "the closed {id} still wants {peer}");
        }
        for (channel, (id, peer)) in check.each(self.shared.channels.owners()) {
            let used = self.get(&id).and_then(|collection| collection.channel_of(&peer));
            assert_eq!(used, Some(channel), "the channel of {id} to {peer}");
        }
    }
}
