//! Decides the segment size of outgoing TCP connections, to get through MTU black holes (TCP-33).
//!
//! A path that silently drops large packets lets a connection start, and stalls it at its first
//! full segment. The next connection starts too, and stalls when QUIC repeats the data. Loss and
//! slow paths cause stalls as well, but those end once the watchdog waits longer.
//!
//! On a very narrow path even the handshake stalls, which looks like a peer that is paused. So a
//! trial with the smallest segments counts only if the usual size then fails again.

use alloc::collections::BTreeMap;
use core::{net::SocketAddr, time::Duration};

use crate::{
    core::{Core, Outbox},
    limits,
    time::Instant,
};

/// The addresses whose connections have stalled.
#[derive(Debug, Default)]
pub struct Segments {
    paths: BTreeMap<SocketAddr, Path>,
}

/// What has happened to a connection that this node has dialled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// Its handshake is complete.
    Answered {
        /// The segment size with which it was dialled.
        max_segment: Option<u16>,
    },
    /// It was established, but its handshake makes no progress.
    Unanswered,
    /// It had carried a link, and a spare has replaced it.
    Stalled,
    /// It had carried a link, and has expired in silence, because no spare got a response either.
    Expired,
}

/// What the transport has to do about the address of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Warn that the path drops large packets, so that its segments now have at most this size.
    Warn(u16),
    /// Replace the connection, which has another segment size than it should.
    Reconnect,
}

#[derive(Debug, Default)]
struct Path {
    /// The segment size, if it has been reduced.
    limit: Option<u16>,
    trial: Trial,
    /// The stalls in the latest run.
    stalls: u32,
    failed_at: Instant,
}

impl Segments {
    /// Returns the maximum segment size for a new connection, or `None` for that of the OS.
    #[must_use]
    pub fn max_segment(&self, addr: SocketAddr) -> Option<u16> {
        let path = self.paths.get(&addr)?;
        match path.trial {
            Trial::First | Trial::Second => Some(limits::TCP_SEGMENT_MIN),
            Trial::None | Trial::Control => path.limit,
        }
    }

    /// Returns the state of an address whose connection has failed, unless the table is full.
    fn suspect(&mut self, now: Instant, addr: SocketAddr) -> Option<&mut Path> {
        if self.paths.len() >= limits::TCP_SUSPECTS && !self.paths.contains_key(&addr) {
            self.paths.retain(|_, path| path.limit.is_some() && !path.is_stale(now));
            if self.paths.len() >= limits::TCP_SUSPECTS {
                return None;
            }
        }
        Some(self.paths.entry(addr).or_default())
    }
}

impl Core for Segments {
    type Env<'a> = Instant;
    type Event = (SocketAddr, Event);
    type Action = Decision;

    fn handle(&mut self, now: Instant, (addr, event): Self::Event, out: &mut Outbox<Decision>) {
        if self.paths.get(&addr).is_some_and(|path| path.is_stale(now)) {
            self.paths.remove(&addr);
        }
        let path = match event {
            Event::Answered { .. } => self.paths.get_mut(&addr),
            Event::Unanswered | Event::Stalled | Event::Expired => self.suspect(now, addr),
        };
        if let Some(action) = path.and_then(|path| path.on_event(now, event)) {
            out.push(action);
            // The spare was dialled with the old size, and would stall too.
            if event == Event::Stalled {
                out.push(Decision::Reconnect);
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}

impl Path {
    fn on_event(&mut self, now: Instant, event: Event) -> Option<Decision> {
        match event {
            Event::Answered { max_segment } => self.on_answered(max_segment),
            Event::Unanswered => {
                self.failed_at = now;
                self.trial = match self.trial {
                    Trial::None | Trial::First => Trial::First,
                    Trial::Control | Trial::Second => Trial::Second,
                };
                None
            }
            Event::Stalled => self.on_stalled(now, 1, limits::TCP_STALL_GAP),
            // This takes longer, and loss does not explain it.
            Event::Expired => self.on_stalled(now, 2, limits::TCP_STALL_GAP + limits::TCP_SILENCE),
        }
    }

    fn on_stalled(&mut self, now: Instant, weight: u32, gap: Duration) -> Option<Decision> {
        if now.since(self.failed_at) > gap {
            self.stalls = 0;
        }
        self.stalls = self.stalls.saturating_add(weight);
        self.failed_at = now;
        let (_, bytes) = limits::TCP_SEGMENTS.iter().rfind(|(stalls, _)| *stalls <= self.stalls)?;
        self.reduce(*bytes)
    }

    fn on_answered(&mut self, max_segment: Option<u16>) -> Option<Decision> {
        let was_trial = max_segment == Some(limits::TCP_SEGMENT_MIN) && max_segment != self.limit;
        match core::mem::take(&mut self.trial) {
            _ if !was_trial => None,
            Trial::Second => self.reduce(limits::TCP_SEGMENT_MIN),
            Trial::First | Trial::Control => {
                self.trial = Trial::Control;
                Some(Decision::Reconnect)
            }
            Trial::None => Some(Decision::Reconnect),
        }
    }

    fn reduce(&mut self, bytes: u16) -> Option<Decision> {
        if self.limit.is_some_and(|limit| limit <= bytes) {
            return None;
        }
        self.limit = Some(bytes);
        Some(Decision::Warn(bytes))
    }

    /// Returns true if the route may have changed since the last failure.
    fn is_stale(&self, now: Instant) -> bool {
        now.since(self.failed_at) >= limits::TCP_SEGMENT_MEMORY
    }
}

/// The experiment that tells a narrow path from a paused peer.
#[derive(Clone, Copy, Debug, Default)]
enum Trial {
    #[default]
    None,
    /// A handshake got no response, so the smallest segments are tried.
    First,
    /// They have worked, so the usual size is tried again.
    Control,
    /// That has failed again.
    Second,
}

/// Turns the periodic checks of a dialled connection into events about its handshake.
#[derive(Debug, Default)]
pub struct Handshake {
    max_segment: Option<u16>,
    /// The first check that found the connection established.
    since: Option<Instant>,
    is_reported: bool,
}

impl Handshake {
    /// Starts to watch a connection that is dialled with this segment size.
    #[must_use]
    pub const fn new(max_segment: Option<u16>) -> Self {
        Self { max_segment, since: None, is_reported: false }
    }

    /// Checks an established connection. It `is_complete` if it has delivered a packet, and no link
    /// on it waits for admission.
    pub fn check(&mut self, now: Instant, is_complete: bool) -> Option<Event> {
        let waited = now.since(*self.since.get_or_insert(now));
        if self.is_reported || !is_complete && waited < limits::TCP_UNANSWERED {
            return None;
        }
        self.is_reported = is_complete;
        if is_complete {
            return Some(Event::Answered { max_segment: self.max_segment });
        }
        self.since = Some(now);
        Some(Event::Unanswered)
    }
}

#[cfg(test)]
mod tests {
    use core::net::{IpAddr, Ipv4Addr};

    use super::{Decision::*, *};

    const ADDR: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)), 443);
    const SMALL_ANSWERED: Event = Event::Answered { max_segment: Some(536) };

    fn step(core: &mut Segments, seconds: u64, event: Event) -> Option<Decision> {
        let mut out = Outbox::new();
        core.handle(Instant::from_millis(seconds * 1_000), (ADDR, event), &mut out);
        out.drain().next()
    }

    #[test]
    fn tcp_33_a_run_of_stalls_reduces_the_segments_for_an_hour() {
        let core = &mut Segments::default();
        let warnings = [1, 2, 3, 4, 5, 6, 7, 8].map(|at| step(core, at, Event::Stalled));
        assert_eq!(
            warnings,
            [None, None, None, None, Some(Warn(1_220)), None, Some(Warn(536)), None]
        );
        for at in 100..105 {
            assert_eq!(step(core, at, Event::Stalled), None, "the size does not grow");
        }
        step(core, 3_703, SMALL_ANSWERED);
        assert_eq!(core.max_segment(ADDR), Some(536));
        step(core, 3_704, SMALL_ANSWERED);
        assert_eq!(core.max_segment(ADDR), None);
    }

    #[test]
    fn tcp_33_a_connection_that_expires_counts_twice() {
        let core = &mut Segments::default();
        let warnings = [3, 9, 12, 15].map(|at| step(core, at, Event::Expired));
        assert_eq!(warnings, [None, None, Some(Warn(1_220)), Some(Warn(536))]);
    }

    #[test]
    fn tcp_33_occasional_stalls_change_nothing() {
        let core = &mut Segments::default();
        for round in 0..20 {
            assert_eq!(step(core, round * 6, Event::Stalled), None);
        }
        assert_eq!(core.max_segment(ADDR), None);
    }

    #[test]
    fn tcp_34_small_segments_are_kept_only_if_the_usual_ones_fail_again() {
        for is_narrow in [true, false] {
            let core = &mut Segments::default();
            assert_eq!(step(core, 2, Event::Unanswered), None);
            assert_eq!(core.max_segment(ADDR), Some(536));
            // A peer that resumes answers all waiting connections.
            for _ in 0..2 {
                assert_eq!(step(core, 3, SMALL_ANSWERED), Some(Reconnect));
            }
            assert_eq!(core.max_segment(ADDR), None);
            if !is_narrow {
                assert_eq!(step(core, 4, Event::Answered { max_segment: None }), None);
            }
            assert_eq!(step(core, 5, Event::Unanswered), None);
            let action = if is_narrow { Warn(536) } else { Reconnect };
            assert_eq!(step(core, 6, SMALL_ANSWERED), Some(action));
            assert_eq!(core.max_segment(ADDR), is_narrow.then_some(536));
        }
    }

    #[test]
    fn the_table_is_bounded() {
        let mut core = Segments::default();
        for port in 0..3_000 {
            let addr = SocketAddr::new(ADDR.ip(), port);
            core.handle(Instant::ZERO, (addr, Event::Stalled), &mut Outbox::new());
            assert!(core.paths.len() <= limits::TCP_SUSPECTS);
        }
    }
}
