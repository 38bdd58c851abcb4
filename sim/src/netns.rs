//! Hosts made of network namespaces, joined by a bridge in one more. Needs root and `ip`.

mod internet;

use std::{
    ffi::OsStr,
    hash::{BuildHasher, RandomState},
    net::Ipv4Addr,
    process::Command,
};

pub use self::internet::Internet;

/// Network namespaces on one bridged LAN. Dropping this value removes them.
#[derive(Debug)]
pub struct Hosts(Namespaces);

impl Hosts {
    /// Creates `count` hosts.
    ///
    /// # Errors
    /// Fails if network namespaces cannot be created, for example without root.
    pub fn new(count: u8) -> Result<Self, String> {
        let mut hosts = Self(Namespaces::new());
        let wire = hosts.0.add("wire")?;
        ip(["-n", &wire, "link", "add", "wire", "type", "bridge"])?;
        ip(["-n", &wire, "link", "set", "wire", "up"])?;
        for index in 0..count {
            let (host, port) = (hosts.0.add(&index.to_string())?, format!("port{index}"));
            let peer = ["type", "veth", "peer", "name", &port, "netns", &wire];
            ip([["-n", &host, "link", "add", "eth0"].as_slice(), &peer].concat())?;
            ip(["-n", &wire, "link", "set", &port, "master", "wire", "up"])?;
            let addr = format!("{}/24", hosts.addr(index));
            ip(["-n", &host, "addr", "add", &addr, "dev", "eth0"])?;
            ip(["-n", &host, "link", "set", "eth0", "up"])?;
            ip(["-n", &host, "link", "set", "lo", "up"])?;
        }
        Ok(hosts)
    }

    /// The address of a host.
    #[must_use]
    pub const fn addr(&self, index: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, index + 1)
    }

    /// Returns a command that executes `program` in a host's namespace, with no wrapper process.
    #[must_use]
    pub fn command(&self, index: u8, program: impl AsRef<OsStr>) -> Command {
        Namespaces::command(&self.0.names[usize::from(index) + 1], program)
    }

    /// Drops all packets from one host to another, using a blackhole route.
    ///
    /// # Errors
    /// Returns the error output of `ip`.
    pub fn swallow(&self, from: u8, to: u8) -> Result<(), String> {
        self.route("add", from, to)
    }

    /// Undoes [`swallow`](Self::swallow).
    ///
    /// # Errors
    /// The error output of `ip`.
    pub fn pass(&self, from: u8, to: u8) -> Result<(), String> {
        self.route("del", from, to)
    }

    fn route(&self, verb: &str, from: u8, to: u8) -> Result<(), String> {
        let (host, to) = (&self.0.names[usize::from(from) + 1], self.addr(to).to_string());
        ip(["-n", host, "route", verb, "blackhole", &to])
    }
}

/// Network namespaces that are removed when this is dropped.
#[derive(Debug)]
struct Namespaces {
    prefix: String,
    names: Vec<String>,
}

impl Namespaces {
    fn new() -> Self {
        // The names carry our process id, so that leftovers of a killed program can be told apart.
        let random = RandomState::new().hash_one(());
        let prefix = format!("mosaik-{}-{:06x}", std::process::id(), random & 0xff_ffff);
        Self { prefix, names: Vec::new() }
    }

    fn command(name: &str, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", name]).arg(program);
        // Like simulated hosts, these have no strangers.
        command.env("MOSAIK_OPEN_ACCESS", "on");
        command
    }

    fn add(&mut self, what: &str) -> Result<String, String> {
        let name = format!("{}-{what}", self.prefix);
        ip(["netns", "add", &name])?;
        self.names.push(name.clone());
        Ok(name)
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        for name in &self.names {
            if let Err(error) = ip(["netns", "del", name]) {
                eprintln!("failed to remove network namespace {name}: {error}");
            }
        }
    }
}

fn ip<'a>(args: impl IntoIterator<Item = &'a str>) -> Result<(), String> {
    run(Command::new("ip").args(args))
}

fn run(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| format!("ip: {error}"))?;
    match output.status.success() {
        true => Ok(()),
        false => {
            Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim_end()))
        }
    }
}
