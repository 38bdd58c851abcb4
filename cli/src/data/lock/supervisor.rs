//! The process between `mosaik lock` and its command. It has no network, only a deadline.

use std::{
    ffi::OsString,
    fs::File,
    io::{self, BufRead as _, BufReader, PipeWriter, Write as _},
    os::{fd::AsRawFd as _, unix::process::CommandExt as _},
    process::{Command, ExitCode, ExitStatus},
    thread,
    time::Duration,
};

use clap::Args;
use mosaik::{driver::runtime::host_uptime, json::remote::Lease};
use rustix::{
    io::{FdFlags, fcntl_setfd},
    process::{Pid, Signal, WaitOptions, kill_process, setpgid, test_kill_process_group, wait},
};
use serde::{Deserialize, Serialize};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::mpsc,
    task::{JoinHandle, spawn_blocking},
};

use super::{
    descendants,
    signals::{self, Signals},
};
use crate::process::{Failure, Outcome};

/// The exit codes by which shells report a command that cannot be started.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

/// The arguments of the supervisor.
#[derive(Args)]
pub(crate) struct Supervisor {
    /// The inherited descriptor from which it reads orders
    orders: u32,
    ttl_ms: u64,
    /// The uptime of the host at which the lease may expire
    until_ms: u64,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// A line from `mosaik lock` to the supervisor. The end of the pipe counts as [`Stop`](Self::Stop).
#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    /// The lease may expire at this uptime of the host.
    Until(Duration),
    Signal {
        number: i32,
        /// True if the terminal has sent it to the process group of `mosaik lock`.
        was_typed: bool,
    },
    Stop,
}

/// A running supervisor, as `mosaik lock` sees it.
pub(super) struct Supervised {
    orders: PipeWriter,
    status: JoinHandle<io::Result<ExitStatus>>,
}

/// The command and its descendants, as the supervisor sees them.
struct Family {
    command: Pid,
    /// The exit code of the command, once it has ended.
    code: Option<u8>,
    /// True once a signal has asked the command to end, or has ended it.
    is_interrupted: bool,
    ttl: Duration,
    until: Duration,
    /// When the family was asked to stop.
    stopped_at: Option<Duration>,
}

/// Returns the time between two checks of a lease.
pub(super) fn period(ttl: Duration) -> Duration {
    (ttl / 40).min(Duration::from_millis(250))
}

/// Returns how long before the end of a lease the supervisor sends SIGTERM without an order. It is also
/// the longest time until SIGKILL.
pub(super) fn stop_margin(ttl: Duration) -> Duration {
    ttl / 6
}

/// Returns how long before the end of a lease the supervisor sends SIGKILL.
fn kill_margin(ttl: Duration) -> Duration {
    ttl / 10
}

/// The clock is read first, so that a pause in between makes the result earlier.
fn end_of(lease: &Lease) -> Duration {
    host_uptime() + lease.remaining()
}

impl Order {
    pub(super) fn until_end_of(lease: &Lease) -> Self {
        Self::Until(end_of(lease))
    }
}

impl Supervised {
    pub(super) fn start(
        name: &str,
        lease: &Lease,
        ttl: Duration,
        command: &[OsString],
    ) -> io::Result<Self> {
        let (inherited, orders) = io::pipe()?;
        fcntl_setfd(&inherited, FdFlags::empty())?;
        descendants::adopt_orphans();
        // An upgrade may have replaced the file during the wait for the lock.
        let program = if cfg!(target_os = "linux") {
            "/proc/self/exe".into()
        } else {
            std::env::current_exe()?
        };
        let mut supervisor = Command::new(program)
            .arg0("mosaik")
            .args(["lock-supervisor", &inherited.as_raw_fd().to_string()])
            .args([ttl, end_of(lease)].map(|time| time.as_millis().to_string()))
            .arg("--")
            .args(command)
            .env("MOSAIK_LOCK_NAME", name)
            .env("MOSAIK_LOCK_TOKEN", lease.token().to_string())
            .spawn()?;
        Ok(Self { orders, status: spawn_blocking(move || supervisor.wait()) })
    }

    pub(super) fn send(&mut self, order: &Order) {
        let line = serde_json::to_string(order).expect("an order has a JSON form") + "\n";
        // This fails only if the supervisor has ended, which `ended` reports.
        let _ = self.orders.write_all(line.as_bytes());
    }

    /// Returns the exit code of the command, or `None` if the supervisor was killed. Cancel safe.
    pub(super) async fn ended(&mut self) -> io::Result<Option<u8>> {
        if let Some(code) = (&mut self.status).await??.code() {
            return Ok(Some(u8::try_from(code).unwrap_or(u8::MAX)));
        }
        loop {
            let orphans = descendants::list();
            if orphans.is_empty() {
                return Ok(None);
            }
            send_to(&orphans, Signal::KILL);
            thread::sleep(Duration::from_millis(10));
            while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
        }
    }
}

impl Supervisor {
    pub(in crate::data) fn run(&self) -> Outcome {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(self.supervise())
    }

    async fn supervise(&self) -> Outcome {
        // A service manager signals every process, and `mosaik lock` passes the signal on.
        let _ignored = Signals::listen()?;
        let mut exits = signal(SignalKind::child())?;
        let mut orders = read_orders(File::open(format!("/dev/fd/{}", self.orders))?);
        let mut family = self.start()?;
        // A signal to the process group must not end or pause the one who watches the deadline.
        let _ = setpgid(None, None);
        loop {
            tokio::select! {
                Some(order) = orders.recv() => family.obey(&order),
                _ = exits.recv() => {}
                () = tokio::time::sleep(period(family.ttl)) => {}
            }
            // After a pause of this process, the orders that are waiting may extend the deadline.
            while let Ok(order) = orders.try_recv() {
                family.obey(&order);
            }
            if let Some(code) = family.check() {
                return Ok(ExitCode::from(code));
            }
        }
    }

    fn start(&self) -> Result<Family, Failure> {
        let [ttl, until] = [self.ttl_ms, self.until_ms].map(Duration::from_millis);
        if host_uptime() + stop_margin(ttl) >= until {
            let why = "the lock was lost before the command could start";
            return Err(Failure::new(crate::process::NO_ANSWER, why));
        }
        descendants::adopt_orphans();
        let program = &self.command[0];
        let child = Command::new(program).args(&self.command[1..]).spawn().map_err(|error| {
            let is_missing = error.kind() == io::ErrorKind::NotFound;
            let code = if is_missing { NOT_FOUND } else { NOT_EXECUTABLE };
            Failure::new(code, format!("cannot run {}: {error}", program.display()))
        })?;
        let command = Pid::from_child(&child);
        Ok(Family { command, code: None, is_interrupted: false, ttl, until, stopped_at: None })
    }
}

impl Family {
    fn obey(&mut self, order: &Order) {
        match *order {
            Order::Until(until) => self.until = until,
            Order::Signal { number, was_typed } => {
                let Some(signal) = Signal::from_named_raw(number) else { return };
                self.is_interrupted |= signal != Signal::USR1 && signal != Signal::USR2;
                // The terminal misses a command that has started a process group of its own.
                let has_arrived = was_typed && test_kill_process_group(self.command).is_err();
                if self.code.is_none() && !has_arrived {
                    send_to(&[self.command], signal);
                }
            }
            Order::Stop => self.stop(),
        }
    }

    /// Enforces the deadline. Returns the exit code once nothing is left to wait for.
    fn check(&mut self) -> Option<u8> {
        let has_children = self.reap();
        // A command that ends by itself may leave a daemon behind on purpose.
        let is_complete = !self.is_interrupted && self.stopped_at.is_none();
        if self.code.is_some() && (is_complete || !has_children) {
            return self.code;
        }
        let now = host_uptime();
        if self.code.is_some() || now + stop_margin(self.ttl) >= self.until {
            self.stop();
        }
        let is_overdue = self.stopped_at.is_some_and(|at| now >= at + stop_margin(self.ttl));
        if is_overdue || now + kill_margin(self.ttl) >= self.until {
            send_to(&self.members(), Signal::KILL);
        }
        None
    }

    /// Collects the children that have ended. Returns true if others are left.
    fn reap(&mut self) -> bool {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((child, status))) if child == self.command => {
                    let signal = status.terminating_signal();
                    let code = status.exit_status().and_then(|code| u8::try_from(code).ok());
                    self.is_interrupted |= signal.is_some();
                    self.code = code.or_else(|| signal.map(signals::exit_code));
                }
                Ok(Some(_)) => {}
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    }

    fn stop(&mut self) {
        if self.stopped_at.is_none() {
            self.stopped_at = Some(host_uptime());
            send_to(&self.members(), Signal::TERM);
        }
    }

    fn members(&self) -> Vec<Pid> {
        let mut members = descendants::list();
        if self.code.is_none() && !members.contains(&self.command) {
            members.push(self.command);
        }
        members
    }
}

fn send_to(processes: &[Pid], signal: Signal) {
    for process in processes {
        // It may have just ended.
        let _ = kill_process(*process, signal);
    }
}

fn read_orders(pipe: File) -> mpsc::Receiver<Order> {
    let (sender, orders) = mpsc::channel(64);
    thread::spawn(move || {
        let lines = BufReader::new(pipe).lines().map_while(Result::ok);
        for order in lines.map_while(|line| serde_json::from_str(&line).ok()).chain([Order::Stop]) {
            if sender.blocking_send(order).is_err() {
                return;
            }
        }
    });
    orders
}
