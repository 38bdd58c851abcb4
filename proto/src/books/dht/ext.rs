//! What only the driver needs of the [`Schedule`].

use alloc::collections::BTreeSet;
use core::{
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use super::{Listing, Schedule, Timer, dialable};
use crate::{reach::Reachability, rng::Rng, time::Instant};

/// The time before a guest's first packet. Each command of a script is a new process, so only this
/// keeps a loop of commands below the DHT's rate limit.
const GUEST_DELAY: Duration = Duration::from_millis(750);

/// Creates the schedule of a guest, which only reads.
#[must_use]
pub fn guest_schedule(rng: Rng, now: Instant) -> Schedule {
    let mut schedule = Schedule { is_guest: true, ..Schedule::new(rng, now) };
    for timer in [Timer::LookUp, Timer::Resolve] {
        schedule.timers.set(timer, Some(now + GUEST_DELAY));
    }
    schedule
}

/// Summarizes a lookup that has found `addrs`, and whose responders see this host at `own_ip`.
#[must_use]
pub fn listing(
    addrs: &BTreeSet<SocketAddr>,
    own_ip: Option<Ipv4Addr>,
    reach: &Reachability,
) -> Listing {
    let port = dialable(reach).find(SocketAddr::is_ipv4).map(|addr| addr.port());
    let has_own = own_ip.zip(port).is_some_and(|own| addrs.contains(&own.into()));
    Listing { own_ip, has_own, addrs: addrs.len() }
}
