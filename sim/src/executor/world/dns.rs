//! The DNS records of a world.

use std::net::IpAddr;

use super::World;

impl World {
    /// Lets nodes on the modelled transport use seeds without a peer id, as those on QUIC can.
    pub(crate) fn identify_seeds(&mut self) {
        self.kernel.with(|state| state.identifies = true);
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
