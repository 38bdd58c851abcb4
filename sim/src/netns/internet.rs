//! An internet of network namespaces: one router, and hosts at it, some behind gateways. Needs root, `ip` and `nft`.
//!
//! 198.18.0.0/15 plays the public addresses. No route leads out of the router.

use std::{
    ffi::OsStr,
    net::Ipv4Addr,
    process::{Child, Command, Stdio},
    time::Duration,
};

use super::{Namespaces, run};
use crate::nat::{Gateway, Nat};

/// A router with hosts around it. Dropping this removes them.
#[derive(Debug)]
pub struct Internet {
    spaces: Namespaces,
    router: String,
    /// The second byte of all public addresses.
    block: u8,
    sites: Vec<Site>,
    /// The programs that delay packets.
    wires: Vec<Child>,
}

#[derive(Debug)]
struct Site {
    host: String,
    /// The namespace that has the public address, on `wan`: the gateway, or the host itself.
    edge: String,
    /// The last byte of the public address.
    number: u8,
}

impl Internet {
    /// Creates the router.
    ///
    /// # Errors
    /// Fails if network namespaces or `nft` are unavailable.
    pub fn new() -> Result<Self, String> {
        let mut spaces = Namespaces::new();
        let router = spaces.add("router")?;
        shell(&router, "nft list tables; echo 1 >/proc/sys/net/ipv4/ip_forward")?;
        Ok(Self { spaces, router, block: 18, sites: Vec::new(), wires: Vec::new() })
    }

    /// Makes a router whose hosts are in 198.20.0.0/16, for programs that do not run at a reserved address. It has no
    /// way out either.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn unreserved() -> Result<Self, String> {
        let mut internet = Self::new()?;
        internet.block = 20;
        Ok(internet)
    }

    /// Adds a host and returns its number. Behind a gateway it is 192.168.1.2, and the gateway 192.168.1.1 on `lan`.
    ///
    /// # Errors
    /// The error output of `ip` or `nft`.
    pub fn add(&mut self, gateway: Option<Gateway>) -> Result<u8, String> {
        self.add_distant(gateway, Duration::ZERO)
    }

    /// Adds a host whose packets take this long to the router and as long back. Needs `vde_plug` and `wirefilter`.
    ///
    /// # Errors
    /// The error output of the program that failed.
    pub fn add_distant(&mut self, gateway: Option<Gateway>, delay: Duration) -> Result<u8, String> {
        let index = self.sites.len() as u8;
        let host = self.spaces.add(&index.to_string())?;
        let mut edge = host.clone();
        if let Some(gateway) = gateway {
            edge = self.spaces.add(&format!("gateway{index}"))?;
            shell(
                &edge,
                &format!(
                    "ip link add lan type veth peer name eth0 netns {host}
                 ip addr add 192.168.1.1/24 dev lan; ip link set lan up; ip link set lo up
                 echo 1 >/proc/sys/net/ipv4/ip_forward; echo '{}' | nft -f -",
                    rules(gateway)
                ),
            )?;
            shell(
                &host,
                "ip addr add 192.168.1.2/24 dev eth0; ip link set eth0 up; ip route add default via 192.168.1.1",
            )?;
        }
        let port = format!("port{index}");
        self.wire(&edge, &port, delay)?;
        shell(
            &self.router,
            &format!(
                "ip addr add 198.{}.{index}.1/24 dev {port}; ip link set {port} up",
                self.block
            ),
        )?;
        shell(&host, "ip link set lo up")?;
        self.sites.push(Site { host, edge, number: 1 });
        self.renumber(index)?;
        Ok(index)
    }

    /// The public address of a host or of its gateway.
    #[must_use]
    pub fn addr(&self, index: u8) -> Ipv4Addr {
        Ipv4Addr::new(198, self.block, index, self.site(index).number)
    }

    /// Returns a command that executes `program` in a host's namespace, with no wrapper process.
    #[must_use]
    pub fn command(&self, index: u8, program: impl AsRef<OsStr>) -> Command {
        Namespaces::command(&self.site(index).host, program)
    }

    /// Runs a program on the gateway of a host.
    #[must_use]
    pub fn gateway_command(&self, index: u8, program: impl AsRef<OsStr>) -> Command {
        Namespaces::command(&self.site(index).edge, program)
    }

    /// Gives a host, or its gateway, another public address. A gateway forgets its flows with the old one.
    ///
    /// # Errors
    /// The error output of `ip`.
    pub fn renumber(&mut self, index: u8) -> Result<(), String> {
        self.sites[usize::from(index)].number += 1;
        let script = format!(
            "printf '%s\\n' 'addr flush dev wan' 'addr add {}/24 dev wan' 'link set wan up' \
             'route replace default via 198.{}.{index}.1' | ip -batch -",
            self.addr(index),
            self.block
        );
        shell(&self.site(index).edge, &script)
    }

    /// Takes the public address away, until [`renumber`](Self::renumber).
    ///
    /// # Errors
    /// The error output of `ip`.
    pub fn unplug(&self, index: u8) -> Result<(), String> {
        shell(&self.site(index).edge, "ip addr flush dev wan")
    }

    fn site(&self, index: u8) -> &Site {
        &self.sites[usize::from(index)]
    }

    /// Joins `wan` of a namespace to a port of the router.
    fn wire(&mut self, edge: &str, port: &str, delay: Duration) -> Result<(), String> {
        if delay.is_zero() {
            return shell(
                &self.router,
                &format!("ip link add {port} type veth peer name wan netns {edge}"),
            );
        }
        shell(edge, "ip tuntap add wan mode tap")?;
        shell(&self.router, &format!("ip tuntap add {port} mode tap"))?;
        let plug = |space: &str, tap: &str| {
            let mut command = Namespaces::command(space, "vde_plug");
            command.arg(format!("tap://{tap}"));
            command
        };
        let filter = || {
            let mut command = Command::new("wirefilter");
            command.args(["-d", &delay.as_millis().to_string()]);
            command
        };
        // A ring of pipes: each plug's frames pass a filter on their way to the other plug.
        let (first, last) = std::io::pipe().map_err(|error| error.to_string())?;
        let (mut input, outputs) =
            (Stdio::from(first), [Stdio::piped(), Stdio::piped(), Stdio::piped(), last.into()]);
        for (mut command, output) in
            [plug(edge, "wan"), filter(), plug(&self.router, port), filter()]
                .into_iter()
                .zip(outputs)
        {
            let child = command.stdin(input).stdout(output).stderr(Stdio::null()).spawn();
            let mut child = child.map_err(|error| format!("{command:?}: {error}"))?;
            input = child.stdout.take().map_or_else(Stdio::null, Stdio::from);
            self.wires.push(child);
        }
        Ok(())
    }
}

impl Drop for Internet {
    fn drop(&mut self) {
        for wire in &mut self.wires {
            // An error says that the program has ended already.
            let _ = wire.kill().and_then(|()| wire.wait());
        }
    }
}

/// The rules of nftables that make a gateway of this kind.
fn rules(Gateway { nat, accepts }: Gateway) -> String {
    let inward = match nat {
        Nat::Full => "iifname wan udp dport >= 1024 dnat to 192.168.1.2;",
        Nat::Address => "iifname wan ip saddr @known udp dport >= 1024 dnat to 192.168.1.2;",
        Nat::Port | Nat::Symmetric => "",
    };
    let random = if nat == Nat::Symmetric { "fully-random" } else { "" };
    let input = if accepts { "" } else { "iifname wan drop;" };
    format!(
        "table ip gateway {{
            set known {{ type ipv4_addr; flags dynamic, timeout; timeout 60s; }}
            chain pre {{ type nat hook prerouting priority dstnat; {inward} }}
            chain post {{ type nat hook postrouting priority srcnat; oifname wan masquerade {random}; }}
            chain own {{ type filter hook input priority filter; {input} }}
            chain pass {{
                type filter hook forward priority filter; policy drop;
                iifname lan update @known {{ ip daddr }} accept
                ct state established, related accept
                ct status dnat accept
            }}
        }}"
    )
}

fn shell(space: &str, script: &str) -> Result<(), String> {
    run(Namespaces::command(space, "sh").args(["-ec", script]))
}
