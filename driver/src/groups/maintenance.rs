//! The argument and result of [`StateMachine::upkeep`](super::StateMachine::upkeep).

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use mosaik_proto::{
    PeerId, Short,
    collections::{Session, expiry::Outage},
    discovery::Abilities,
    groups::{Index, MachineInput, SessionState},
    time::{Instant, UnixMillis},
};

use super::{
    apply::{
        environment::Environment,
        jobs::{Job, Work},
    },
    member::view::View,
    sessions::{drain::Stopping, renewal::SessionHold},
};
use crate::{sync::watch::lock, telemetry::job_queues::QueueMetrics};

/// The local member's clock and role, passed to [`upkeep`](super::StateMachine::upkeep). Unlike the
/// apply context, it differs between members.
#[derive(Clone, Copy, derive_more::Debug)]
#[debug("Here {{ group: {:?}, .. }}", _0.out.group)]
#[doc(alias = "UpkeepContext")]
pub struct Here<'a>(pub(super) &'a Environment, pub(super) &'a Requests, pub(super) Envelope<'a>);

/// Turns the encoded command of a part of a state machine into one of the whole.
type Envelope<'a> = &'a (dyn Fn(Bytes) -> Option<Bytes> + Sync);

/// What a state machine has asked for through [`Here`].
#[derive(Debug, Default)]
pub(super) struct Requests {
    pub(super) abilities: Mutex<Abilities>,
    /// True if the current upkeep delays the member's stop.
    pub(super) delays_stop: AtomicBool,
    /// See [`Here::take_wait`].
    waits: AtomicBool,
}

impl Here<'_> {
    /// Returns this node's monotonic time.
    #[must_use]
    pub fn now(&self) -> Instant {
        self.0.now()
    }

    /// Returns true if this member is the leader. Use it for work that only one member should do.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.0.published.view.read(|view| view.leads())
    }

    /// True if this member has caught up and can reach a quorum.
    #[must_use]
    pub fn is_online(&self) -> bool {
        self.0.published.view.read(View::is_online)
    }

    /// Sends a liveness probe to a writer, and returns for how long it has been unresponsive to
    /// earlier probes. Call it every [`limits::MEMBER_PROBE`](mosaik_proto::limits::MEMBER_PROBE);
    /// a longer pause resets the count.
    #[must_use]
    pub fn probe(&self, peer: &PeerId) -> Duration {
        self.probe_sessions(peer).0
    }

    /// Returns this node's id, or `None` while the member is still starting.
    #[must_use]
    pub fn peer(&self) -> Option<PeerId> {
        self.0.published.view.read(|view| view.status.replica.map(|id| id.peer))
    }

    /// Returns true if `peer` is this node or a connected member of the group.
    #[must_use]
    pub fn has_member(&self, peer: &PeerId) -> bool {
        self.0.published.view.read(|view| {
            let status = &view.status;
            status.bonds.contains(peer) || status.replica.is_some_and(|id| id.peer == *peer)
        })
    }
}

impl Here<'_> {
    /// Like [`probe`](Here::probe), and also returns what the writer has announced.
    #[doc(hidden)]
    #[must_use]
    pub fn probe_sessions(&self, peer: &PeerId) -> (Duration, Option<SessionState>) {
        let Environment { out, published, .. } = self.0;
        let send = || out.report(MachineInput::Probe(*peer));
        published.probes.probe(peer, self.now(), send)
    }

    /// Returns the context for a part of the state machine, whose commands need this envelope.
    #[doc(hidden)]
    #[must_use]
    pub fn for_part<'a>(&'a self, envelope: Envelope<'a>) -> Here<'a> {
        Here(self.0, self.1, envelope)
    }

    /// Proposes an encoded command that removes entries of a session (COL-34).
    #[doc(hidden)]
    pub fn end_session(&self, session: Session, removal: Bytes) {
        if let Some(removal) = self.2(removal) {
            self.0.out.report(MachineInput::EndSession { session, removal });
        }
    }

    /// Returns true if a quorum has answered this member at or after `at`. Otherwise the member asks
    /// one, and calls `upkeep` when it has the answer.
    #[doc(hidden)]
    #[must_use]
    pub fn is_confirmed_since(&self, at: Instant) -> bool {
        let jobs = Arc::clone(&self.0.jobs);
        let upkeep = move || jobs.push(Job::Work(Work::Upkeep(Instant::ZERO)));
        let is_confirmed = self.0.renewal.is_confirmed_since(at, upkeep);
        self.1.waits.fetch_or(!is_confirmed, Ordering::Relaxed);
        is_confirmed
    }

    /// Returns true if the member was offline, lacked a confirmation or delayed its stop since the last call. The part
    /// of the state machine that has caused this needs the next `upkeep`, whenever that is.
    #[doc(hidden)]
    #[must_use]
    pub fn take_wait(&self) -> bool {
        self.1.waits.swap(false, Ordering::Relaxed)
    }

    /// Makes a member that is offline call `upkeep` as soon as it is online.
    #[doc(hidden)]
    pub fn upkeep_when_online(&self) {
        self.1.waits.store(true, Ordering::Relaxed);
        self.0.published.upkeep_when_online.store(true, Ordering::SeqCst);
        if self.is_online() {
            self.0.jobs.push(Job::Work(Work::Upkeep(Instant::ZERO)));
        }
    }

    /// Renews the member's session until the result is dropped.
    #[doc(hidden)]
    #[must_use]
    pub fn hold_session(&self) -> SessionHold {
        self.0.renewal.hold()
    }

    /// Returns the time by a clock that counts suspends.
    #[doc(hidden)]
    #[must_use]
    pub fn uptime(&self) -> Duration {
        self.0.clock.uptime()
    }

    /// Returns the uptime at which the latest renewal of the session began, or zero.
    #[doc(hidden)]
    #[must_use]
    pub fn session_confirmed_at(&self) -> Duration {
        self.0.renewal.confirmed().unwrap_or_default()
    }

    /// Returns the period without a quorum that still protects TTL entries for longest.
    #[doc(hidden)]
    #[must_use]
    pub fn outage(&self) -> Option<Outage> {
        self.0.published.outages.longest()
    }

    /// Returns true if this member may become the leader.
    #[doc(hidden)]
    #[must_use]
    pub fn can_vote(&self) -> bool {
        self.0.published.view.read(|view| view.status.can_vote)
    }

    /// Returns true while the node keeps the replica without a handle.
    #[doc(hidden)]
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.0.published.is_unused.load(Ordering::SeqCst)
    }

    /// Returns the schedule for workers, if the node shuts down or retires.
    #[doc(hidden)]
    #[must_use]
    pub fn stopping(&self) -> Option<Stopping> {
        self.0.drain.stopping()
    }

    /// Keeps a [stopping](Self::stopping) member in its group until the next `upkeep`.
    #[doc(hidden)]
    pub fn delay_stop(&self) {
        self.1.delays_stop.store(true, Ordering::Relaxed);
        self.1.waits.store(true, Ordering::Relaxed);
    }

    /// Declares that only members with these abilities can read this state machine's log or snapshots.
    #[doc(hidden)]
    pub fn require(&self, abilities: Abilities) {
        let required = &mut *lock(&self.1.abilities);
        if !required.has(abilities) {
            *required = required.and(abilities);
            self.0.out.report(MachineInput::RequireAbilities { abilities: *required });
        }
    }

    /// Declares that the command at `index` has deleted data, which must also leave the disk.
    #[doc(hidden)]
    pub fn erase_through(&self, index: Index) {
        if self.0.snapshots.store.on_data_deleted(index) {
            self.0.out.report(MachineInput::DataDeleted);
        }
    }

    /// Returns this node's wall time, for reports.
    #[doc(hidden)]
    #[must_use]
    pub fn wall_time(&self) -> UnixMillis {
        self.0.clock.now().wall
    }

    /// Returns the bytes by which the content may grow on all members that limit writes.
    #[doc(hidden)]
    #[must_use]
    pub fn room_bytes(&self) -> u64 {
        self.0.snapshots.store.space.room_bytes()
    }

    /// Returns the name of the group, for logs.
    #[doc(hidden)]
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Creates the metrics of a job queue in this group.
    #[doc(hidden)]
    #[must_use]
    pub fn queue_metrics(&self) -> QueueMetrics {
        QueueMetrics::named(Short(&self.0.network).to_string().into(), self.0.name.clone())
    }
}

/// The background work that a state machine requests. The default requests nothing.
#[derive(Clone, Debug)]
pub struct Upkeep<C> {
    /// Commands to submit. They may fail, so return them again if they are still needed. Failures
    /// are logged, and `upkeep` is called again after each.
    pub commands: Vec<C>,
    /// The time at which to call `upkeep` again, unless a command is applied earlier.
    pub again: Option<Instant>,
}

impl<C> Default for Upkeep<C> {
    fn default() -> Self {
        Self { commands: Vec::new(), again: None }
    }
}
