//! The name server of a world.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use mosaik_proto::internal::sorted::SortedMap;

/// The addresses of each name. All hosts see a change at once.
pub(super) struct Dns(SortedMap<String, Vec<IpAddr>>);

impl Default for Dns {
    fn default() -> Self {
        Self([("localhost".into(), vec![Ipv4Addr::LOCALHOST.into()])].into())
    }
}

impl Dns {
    pub(super) fn set(&mut self, name: &str, ips: &[IpAddr]) {
        self.0.insert(canonical(name), ips.to_vec());
    }

    pub(super) fn lookup(&self, name: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let ips = self.0.get(&canonical(name)).filter(|ips| !ips.is_empty());
        let ips = ips.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "no such host"))?;
        Ok(ips.iter().map(|ip| SocketAddr::new(*ip, port)).collect())
    }
}

fn canonical(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}
