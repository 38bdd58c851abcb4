//! The name server of a world.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use mosaik_proto::{internal::sorted::SortedMap, time::Instant};

use crate::net::HostId;

/// The addresses of each name.
pub(super) struct Dns {
    records: SortedMap<String, Vec<IpAddr>>,
    /// The answers that single hosts keep getting, with their expiry.
    cached: SortedMap<(HostId, String), (Vec<IpAddr>, Instant)>,
}

impl Default for Dns {
    fn default() -> Self {
        let records = [("localhost".into(), vec![Ipv4Addr::LOCALHOST.into()])].into();
        Self { records, cached: SortedMap::new() }
    }
}

impl Dns {
    pub(super) fn set(&mut self, name: &str, ips: &[IpAddr]) {
        self.records.insert(canonical(name), ips.to_vec());
    }

    pub(super) fn cache(&mut self, host: HostId, name: &str, until: Instant) {
        let name = canonical(name);
        let ips = self.records.get(&name).cloned().unwrap_or_default();
        self.cached.insert((host, name), (ips, until));
    }

    pub(super) fn lookup(
        &self,
        host: HostId,
        name: &str,
        port: u16,
        now: Instant,
    ) -> io::Result<Vec<SocketAddr>> {
        let cached = self.cached.get(&(host, canonical(name))).filter(|(_, until)| now < *until);
        let ips = cached.map(|(ips, _)| ips).or_else(|| self.records.get(&canonical(name)));
        let ips = ips.filter(|ips| !ips.is_empty());
        let ips = ips.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "no such host"))?;
        Ok(ips.iter().map(|ip| SocketAddr::new(*ip, port)).collect())
    }
}

fn canonical(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}
