//! The host's default route for IPv4. Looking it up sends nothing.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, UdpSocket},
    process::Command,
};

use mosaik_proto::gateway::{PORT, Route};

/// The default route, on Linux, macOS and the BSDs. Blocks.
pub(super) fn find() -> Option<Route> {
    let gateway = if cfg!(target_os = "linux") {
        in_linux_table(&fs::read_to_string("/proc/thread-self/net/route").ok()?)?
    } else {
        let output = Command::new("/sbin/route").args(["-n", "get", "default"]).output().ok()?;
        let text = String::from_utf8_lossy(&output.stdout);
        text.lines().find_map(|line| line.trim().strip_prefix("gateway:")?.trim().parse().ok())?
    };
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect((gateway, PORT)).ok()?;
    let IpAddr::V4(local) = socket.local_addr().ok()?.ip() else { return None };
    Some(Route { gateway, local })
}

/// The gateway of the default route with the lowest metric; a tunnel has none.
fn in_linux_table(table: &str) -> Option<Ipv4Addr> {
    let defaults = table.lines().filter_map(|line| {
        let columns: Vec<_> = line.split_whitespace().collect();
        let [_, "00000000", gateway, _, _, _, metric, "00000000", ..] = columns[..] else {
            return None;
        };
        Some((metric.parse::<u32>().ok()?, u32::from_str_radix(gateway, 16).ok()?))
    });
    let (_, gateway) = defaults.min()?;
    (gateway != 0).then(|| gateway.to_ne_bytes().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cheapest_default_route_counts() {
        let table = "Iface Destination Gateway Flags RefCnt Use Metric Mask\n\
                     wlan0 00000000 0A01010A 0003 0 0 600 00000000\n\
                     eth0 00000000 0A02020A 0003 0 0 100 00000000\n\
                     eth0 0002020A 00000000 0001 0 0 0 00FFFFFF\n";
        assert_eq!(in_linux_table(table), Some(Ipv4Addr::new(10, 2, 2, 10)));
        assert_eq!(
            in_linux_table(&format!("{table}tun0 00000000 00000000 0001 0 0 50 00000000")),
            None
        );
    }
}
