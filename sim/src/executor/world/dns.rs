//! The DNS records of a world.

use std::{net::IpAddr, time::Duration};

use super::World;
use crate::net::HostId;

impl World {
    /// Lets nodes on the modelled transport use seeds without a peer id, as those on QUIC can.
    pub(crate) fn identify_seeds(&mut self) {
        self.kernel.with(|state| state.identifies = true);
    }

    /// Makes a host get the present addresses of a name for this long, even if they change.
    pub(crate) fn cache_dns(&mut self, host: HostId, name: &str, time: Duration) {
        self.kernel.with(|state| state.dns.cache(host, name, state.now + time));
    }

    /// Sets the addresses to which a seed's host name resolves from now on. A name without
    /// addresses does not exist. Simulated nodes never use the real DNS.
    pub fn set_dns(&mut self, name: &str, addrs: &[IpAddr]) {
        self.kernel.with(|state| {
            state.trace.note(state.now, format_args!("DNS: {name} is {addrs:?}"));
            state.dns.set(name, addrs);
        });
    }
}
