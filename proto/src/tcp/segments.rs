//! Decides the segment size of outgoing TCP connections, to get through MTU black holes (TCP-33).
//!
//! A path that silently drops large packets lets a connection start, and stalls it at its first
//! full segment. The next connection starts too, and stalls when QUIC repeats the data. Loss and
//! slow paths cause stalls as well, but those end once the watchdog waits longer.
//!
//! On a very narrow path even the handshake stalls, which looks like a peer that is paused. So a
//! trial with the smallest segments counts only if the usual size then fails again. Several
//! connections to an address may be open, so each counts only for the stage in which it was dialled.

use core::{net::SocketAddr, time::Duration};

use crate::{
    core::{Core, Outbox},
    limits,
    support::sorted::SortedMap,
    time::Instant,
};

/// The addresses whose connections have stalled.
#[derive(Debug, Default)]
pub struct Segments {
    paths: SortedMap<SocketAddr, Path>,
}

/// What has happened to a connection that this node has dialled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// Its handshake is complete.
    Answered(Plan),
    /// It was established, but its handshake makes no progress.
    Unanswered(Plan),
    /// It had carried a link, and a spare has replaced it.
    Stalled,
    /// It had carried a link, and has expired in silence, because no spare got a response either.
    Expired,
}

/// How a connection is dialled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The maximum segment size, or `None` for that of the OS.
    pub max_segment: Option<u16>,
    trial: Trial,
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
    /// Returns how to dial a new connection.
    #[must_use]
    pub fn plan(&self, addr: SocketAddr) -> Plan {
        let Some(path) = self.paths.get(&addr) else { return Plan::default() };
        let max_segment = match path.trial {
            Trial::First | Trial::Second => Some(limits::TCP_SEGMENT_MIN),
            Trial::None | Trial::Control => path.limit,
        };
        Plan { max_segment, trial: path.trial }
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
            Event::Answered(_) => self.paths.get_mut(&addr),
            Event::Unanswered(_) | Event::Stalled | Event::Expired => self.suspect(now, addr),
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
            Event::Answered(plan) => self.on_answered(plan),
            Event::Unanswered(plan) => {
                self.failed_at = now;
                self.trial = match (self.trial, plan.trial) {
                    (Trial::None, _) => Trial::First,
                    (Trial::Control, Trial::Control) => Trial::Second,
                    (current, _) => current,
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

    fn on_answered(&mut self, plan: Plan) -> Option<Decision> {
        if plan.max_segment != Some(limits::TCP_SEGMENT_MIN) || plan.max_segment == self.limit {
            self.trial = Trial::None;
            return None;
        }
        match (self.trial, plan.trial) {
            (Trial::Second, Trial::Second) => {
                self.trial = Trial::None;
                return self.reduce(limits::TCP_SEGMENT_MIN);
            }
            (Trial::First, _) => self.trial = Trial::Control,
            _ => {}
        }
        Some(Decision::Reconnect)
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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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
    plan: Plan,
    /// The first check that found the connection established.
    since: Option<Instant>,
    is_reported: bool,
}

/// The state of the QUIC connections on an established TCP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// No packet has arrived, or a link waits for admission.
    Waiting,
    /// Packets have arrived, and a QUIC handshake is running. That would not survive a
    /// [`Decision::Reconnect`], because only established QUIC connections can migrate.
    Dialling,
    /// Packets have arrived, and nothing is pending.
    Complete,
}

impl Handshake {
    /// Starts to watch a connection that is dialled according to this plan.
    #[must_use]
    pub const fn new(plan: Plan) -> Self {
        Self { plan, since: None, is_reported: false }
    }

    /// Checks an established connection.
    pub fn check(&mut self, now: Instant, progress: Progress) -> Option<Event> {
        let waited = now.since(*self.since.get_or_insert(now));
        match progress {
            _ if self.is_reported => None,
            Progress::Complete => {
                self.is_reported = true;
                Some(Event::Answered(self.plan))
            }
            Progress::Dialling => {
                self.since = Some(now);
                None
            }
            Progress::Waiting if waited < limits::TCP_UNANSWERED => None,
            Progress::Waiting => {
                self.since = Some(now);
                Some(Event::Unanswered(self.plan))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use core::net::{IpAddr, Ipv4Addr};

    use super::{Decision::*, *};

    const ADDR: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)), 443);
    const SMALL_ANSWERED: Event =
        Event::Answered(Plan { max_segment: Some(536), trial: Trial::None });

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
        assert_eq!(core.plan(ADDR).max_segment, Some(536));
        step(core, 3_704, SMALL_ANSWERED);
        assert_eq!(core.plan(ADDR).max_segment, None);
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
        assert_eq!(core.plan(ADDR).max_segment, None);
    }

    #[test]
    fn tcp_34_small_segments_are_kept_only_if_the_usual_ones_fail_again() {
        for is_narrow in [true, false] {
            let core = &mut Segments::default();
            assert_eq!(step(core, 2, Event::Unanswered(Plan::default())), None);
            let small = core.plan(ADDR);
            assert_eq!(small.max_segment, Some(536));
            // A peer that resumes answers all waiting connections.
            for _ in 0..2 {
                assert_eq!(step(core, 3, Event::Answered(small)), Some(Reconnect));
            }
            let control = core.plan(ADDR);
            assert_eq!(control.max_segment, None);
            if !is_narrow {
                assert_eq!(step(core, 4, Event::Answered(control)), None);
            }
            assert_eq!(step(core, 5, Event::Unanswered(control)), None);
            let action = if is_narrow { Warn(536) } else { Reconnect };
            let again = core.plan(ADDR);
            assert_eq!(step(core, 6, Event::Answered(again)), Some(action));
            assert_eq!(core.plan(ADDR).max_segment, is_narrow.then_some(536));
        }
    }

    #[test]
    fn tcp_34_connections_from_before_a_pause_ended_are_no_control() {
        let core = &mut Segments::default();
        let usual = core.plan(ADDR);
        step(core, 2, Event::Unanswered(usual));
        let small = core.plan(ADDR);
        for stale in [usual, small] {
            assert_eq!(step(core, 8, Event::Answered(small)), Some(Reconnect));
            assert_eq!(step(core, 8, Event::Unanswered(stale)), None);
            assert_eq!(step(core, 8, Event::Answered(small)), Some(Reconnect));
            assert_eq!(core.plan(ADDR).max_segment, None);
        }
    }

    #[test]
    fn tcp_34_a_connection_is_not_judged_during_a_quic_handshake() {
        let mut handshake = Handshake::default();
        let mut check = |at, progress| handshake.check(Instant::from_millis(at), progress);
        assert_eq!(check(0, Progress::Dialling), None);
        assert_eq!(check(3_000, Progress::Dialling), None);
        assert_eq!(check(3_250, Progress::Waiting), None);
        assert_eq!(check(3_500, Progress::Complete), Some(Event::Answered(Plan::default())));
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
