//! Addresses for the tests that must know one before anything binds it.

use std::{
    fs,
    hash::{BuildHasher, RandomState},
    mem,
    net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
    process,
};

/// The reserved ports are below the default ephemeral ranges of Linux, macOS and Windows, so the
/// system gives none of them to a socket that connects or binds port 0.
const FIRST_PORT: u16 = 12_000;
const PAIRS: u16 = 2_000;

/// Reserves a TCP and UDP port on `127.0.0.1` until this process ends.
///
/// Prefer binding port 0 and asking for the address. This is for an address that is needed before
/// its server starts, that a restarted server binds again, or at which nothing may answer.
///
/// # Panics
/// If no port is left.
pub fn reserved_addr() -> SocketAddr {
    let start = RandomState::new().hash_one(process::id()) as u16 % PAIRS;
    for offset in 0..PAIRS {
        let port = FIRST_PORT + 2 * ((start + offset) % PAIRS);
        // A socket on the next port is the lock. Unlike a file, it needs no permissions, and it has
        // the same scope as the port: all processes and users in this network namespace.
        let Ok(lock) = UdpSocket::bind((Ipv4Addr::LOCALHOST, port + 1)) else { continue };
        let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        if is_unused(addr) {
            mem::forget(lock);
            return addr;
        }
    }
    panic!("all {PAIRS} ports from {FIRST_PORT} are reserved or in use");
}

/// Returns a loopback address other than `127.0.0.1`, or skips the test if the system has none.
/// On macOS, `sudo ifconfig lo0 alias 127.0.0.2` adds it.
#[track_caller]
pub fn second_loopback_ip() -> Option<Ipv4Addr> {
    let ip = Ipv4Addr::new(127, 0, 0, 2);
    if let Err(error) = UdpSocket::bind((ip, 0)) {
        crate::skip(format!("cannot bind {ip}: {error}"));
        return None;
    }
    Some(ip)
}

/// False if a program that does not know the lock uses the port.
fn is_unused(addr: SocketAddr) -> bool {
    if !cfg!(target_os = "linux") {
        return TcpListener::bind(addr).is_ok() && UdpSocket::bind(addr).is_ok();
    }
    // A trial bind could keep the port busy: a process that another thread is starting holds a copy
    // of every socket until it executes its program.
    let suffix = format!(":{:04X}", addr.port());
    ["tcp", "tcp6", "udp", "udp6"].iter().all(|protocol| {
        let table = fs::read_to_string(format!("/proc/net/{protocol}")).unwrap_or_default();
        let mut local_addrs = table.lines().filter_map(|row| row.split_whitespace().nth(1));
        !local_addrs.any(|local| local.ends_with(&suffix))
    })
}
