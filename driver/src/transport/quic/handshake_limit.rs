//! Limits concurrent incoming handshakes, in total and per source.

use std::{
    net::IpAddr,
    sync::{Arc, Mutex, OnceLock},
};

use mosaik_proto::{
    internal::{HandshakeSlot, sorted::SortedMap},
    links::LinkLimits,
    wire::CloseCode,
};

use crate::{sync::watch::lock, transport::Refused};

/// The source of a handshake: an IPv4 address, or the /64 of IPv6 that one subscriber has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    V4([u8; 4]),
    V6([u8; 8]),
}

impl From<IpAddr> for Origin {
    fn from(ip: IpAddr) -> Self {
        match ip.to_canonical() {
            IpAddr::V4(ip) => Self::V4(ip.octets()),
            IpAddr::V6(ip) => {
                let [a, b, c, d, e, f, g, h, ..] = ip.octets();
                Self::V6([a, b, c, d, e, f, g, h])
            }
        }
    }
}

/// Issues permits for incoming handshakes according to [`LinkLimits::slot`] (LINK-16).
#[derive(Default, derive_more::Debug)]
#[debug("{table:?}")]
pub(super) struct Handshakes {
    table: Mutex<Table>,
    callback: OnceLock<Refused>,
}

#[derive(Debug, Default)]
struct Table {
    limits: LinkLimits,
    taken: usize,
    /// The number of permits held by each source that holds any.
    by_origin: SortedMap<Origin, usize>,
}

/// The reason why a handshake permit was denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    Busy,
    /// The sender must validate its address before it can get a permit.
    Unvalidated,
}

impl Handshakes {
    /// Takes a permit for a handshake from `ip`. `validated` is true if the address has been
    /// validated.
    pub(super) fn take(
        self: &Arc<Self>,
        ip: IpAddr,
        validated: bool,
    ) -> Result<HandshakePermit, Refusal> {
        let origin = Origin::from(ip);
        let mut table = lock(&self.table);
        let of_origin = table.by_origin.get(&origin).copied().unwrap_or(0);
        match table.limits.slot(table.taken, of_origin) {
            HandshakeSlot::Taken => return Err(Refusal::Busy),
            HandshakeSlot::Prove if !validated => return Err(Refusal::Unvalidated),
            HandshakeSlot::Prove | HandshakeSlot::Free => {}
        }
        table.taken += 1;
        table.by_origin.insert(origin, of_origin + 1);
        drop(table);
        Ok(HandshakePermit { origin, handshakes: self.clone() })
    }

    pub(super) fn limits(&self) -> LinkLimits {
        lock(&self.table).limits
    }

    /// Sets the limits for new handshakes. Existing permits remain valid.
    pub(super) fn set_limits(&self, limits: LinkLimits) {
        lock(&self.table).limits = limits;
    }

    /// Sets the callback for refused handshakes. Only the first call has an effect.
    pub(super) fn on_refused(&self, callback: Refused) {
        let _ = self.callback.set(callback);
    }

    /// Copies the limits and the callback of another table.
    pub(super) fn follow(&self, other: &Self) {
        self.set_limits(other.limits());
        if let Some(callback) = other.callback.get() {
            self.on_refused(Arc::clone(callback));
        }
    }

    /// Reports a handshake that was refused or failed.
    pub(super) fn report_refused(&self, code: CloseCode) {
        if let Some(callback) = self.callback.get() {
            callback(code);
        }
    }
}

/// A permit that an incoming connection holds until it is admitted. Dropping it releases the
/// permit.
#[derive(Debug)]
pub(super) struct HandshakePermit {
    origin: Origin,
    handshakes: Arc<Handshakes>,
}

impl Drop for HandshakePermit {
    fn drop(&mut self) {
        let mut table = lock(&self.handshakes.table);
        table.taken -= 1;
        let left = table.by_origin.get(&self.origin).map_or(0, |of_origin| of_origin - 1);
        if left == 0 {
            table.by_origin.remove(&self.origin);
        } else {
            table.by_origin.insert(self.origin, left);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// LINK-16: a source that takes all the permits it can still leaves some for other validated
    /// senders. Released permits can be taken again.
    #[test]
    fn link_16_handshake_permits_are_limited_per_source() {
        let handshakes = Arc::new(Handshakes::default());
        let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
        let all = |from: &str| {
            let mut taken = Vec::new();
            while let Ok(permit) = handshakes.take(ip(from), true) {
                taken.push(permit);
            }
            taken
        };
        let loud = all("2001:db8::1");
        assert_eq!(loud.len(), 256);
        assert_eq!(
            handshakes.take(ip("2001:db8::2"), true).err(),
            Some(Refusal::Busy),
            "the same /64"
        );
        assert_eq!(handshakes.take(ip("127.0.0.1"), false).err(), Some(Refusal::Unvalidated));
        let other = handshakes.take(ip("::ffff:127.0.0.1"), true).expect("a permit");
        assert_eq!(
            all("127.0.0.1").len(),
            127,
            "the IPv4-mapped address counts as the same source"
        );
        handshakes.set_limits(LinkLimits { handshakes_per_ip: 2, ..LinkLimits::default() });
        drop(loud);
        drop(other);
        assert_eq!(all("9.9.9.9").len(), 2);
        let table = lock(&handshakes.table);
        assert_eq!((table.taken, table.by_origin.len()), (0, 0));
    }
}
