//! Finds the host's default IPv4 route, without sending any packet.
#![allow(clippy::disallowed_methods, reason = "only real nodes run this")]

use std::{
    env, fs,
    net::{IpAddr, Ipv4Addr, UdpSocket},
    path::PathBuf,
    process::{Command, Stdio},
};

use mosaik_proto::internal::gateway::{PORT, Route};

/// Returns the default route on Linux, macOS, the BSDs and Windows. Blocks.
pub(super) fn find() -> Option<Route> {
    let gateway = if cfg!(any(target_os = "linux", target_os = "android")) {
        in_linux_table(&fs::read_to_string("/proc/thread-self/net/route").ok()?)?
    } else {
        let (program, args) =
            route_command(env::consts::OS, env::var_os("SystemRoot").map(PathBuf::from))?;
        let mut command = Command::new(program);
        // CREATE_NO_WINDOW keeps a GUI application from opening a console.
        #[cfg(windows)]
        std::os::windows::process::CommandExt::creation_flags(&mut command, 0x0800_0000);
        let output = command.args(args).stdin(Stdio::null()).output().ok()?;
        let text = String::from_utf8_lossy(&output.stdout);
        if cfg!(windows) { in_windows_table(&text)? } else { in_bsd_output(&text)? }
    };
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect((gateway, PORT)).ok()?;
    let IpAddr::V4(local) = socket.local_addr().ok()?.ip() else { return None };
    Some(Route { gateway, local })
}

/// Returns the command that prints the default route on `os`. Its path is always absolute and in a
/// system directory, so that no other user can substitute the program.
fn route_command(os: &str, system_root: Option<PathBuf>) -> Option<(PathBuf, [&'static str; 3])> {
    match os {
        "macos" | "freebsd" | "netbsd" | "openbsd" | "dragonfly" => {
            Some(("/sbin/route".into(), ["-n", "get", "default"]))
        }
        "windows" => {
            let system = system_root.filter(|root| root.is_absolute())?.join("System32");
            Some((system.join("route.exe"), ["print", "-4", "0.0.0.0"]))
        }
        _ => None,
    }
}

/// Returns the gateway in the output of `route -n get default`.
fn in_bsd_output(text: &str) -> Option<Ipv4Addr> {
    text.lines().find_map(|line| line.trim().strip_prefix("gateway:")?.trim().parse().ok())
}

/// Returns the gateway of the default route with the lowest metric in the output of `route print`.
/// Headings are localised, so only the rows are matched. Persistent routes have fewer columns.
fn in_windows_table(table: &str) -> Option<Ipv4Addr> {
    let defaults = table.lines().filter_map(|line| {
        let columns: Vec<_> = line.split_whitespace().collect();
        let ["0.0.0.0", "0.0.0.0", gateway, .., _interface, metric] = columns[..] else {
            return None;
        };
        Some((metric.parse::<u32>().ok()?, gateway))
    });
    defaults.min()?.1.parse().ok()
}

/// Returns the gateway of the default route with the lowest metric. A tunnel's route has none.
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
    fn only_a_system_program_is_run() {
        let program = |os, root: Option<PathBuf>| route_command(os, root).map(|(path, _)| path);
        let root = env::temp_dir();
        assert_eq!(program("windows", Some(root.clone())), Some(root.join("System32/route.exe")));
        assert_eq!(program("windows", Some("Windows".into())), None);
        assert_eq!((program("windows", None), program("ios", None)), (None, None));
        assert_eq!(program("macos", None), Some("/sbin/route".into()));
    }

    #[test]
    fn the_output_of_windows_and_bsd_is_parsed() {
        let table = "Network Destination Netmask Gateway Interface Metric\r\n\
             0.0.0.0 0.0.0.0 10.0.0.1 10.0.0.2 50\r\n\
             0.0.0.0 0.0.0.0 192.168.1.1 192.168.1.2 25\r\n\
             0.0.0.0 0.0.0.0 172.16.0.1 1\r\n";
        assert_eq!(in_windows_table(table), Some(Ipv4Addr::new(192, 168, 1, 1)));
        assert_eq!(
            in_windows_table(&format!("{table}0.0.0.0 0.0.0.0 Auf Verbindung 10.8.0.2 5")),
            None
        );
        assert_eq!(
            in_bsd_output("  mask: default\n  gateway: 10.0.0.1\n"),
            Some([10, 0, 0, 1].into())
        );
    }

    #[test]
    fn the_linux_default_route_with_the_lowest_metric_is_used() {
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
