//! The channel between two replicas: its handshake, and the frames that it receives.

use alloc::{
    boxed::Box,
    format,
    string::{String, ToString},
    vec::Vec,
};

use bytes::Bytes;

use super::{
    content::Content,
    context::Cx,
    delta::{DeltaError, PartReader},
    estimate::{Estimate, Method},
    events::{Config, Counters},
    frames::{self, Flags, Have, Hello},
    replica::Replica,
    sender::Sender,
    state::Size,
    store::Store,
    transfer::{MergeError, Transfer},
    vector::{Dot, ReplicaId, Vector},
};
use crate::{
    admission::MemberRoom,
    ids::{ChannelId, PeerId},
    limits,
    support::sorted::SortedMap,
    time::Instant,
    wire::{self, CloseCode, FrameReader},
};

/// The channels of a replica.
pub(super) type Channels = SortedMap<PeerId, Box<Channel>>;

/// One end of the channel to a neighbour.
#[derive(Debug)]
pub(super) struct Channel {
    pub(super) peer: PeerId,
    /// True if this node opened the channel.
    pub(super) ours: bool,
    pub(super) since: Instant,
    /// When the peer's tickets are checked again.
    pub(super) recheck: Option<Instant>,
    pub(super) sender: Sender,
    /// What the peer has announced or sent.
    pub(super) has: Vector,
    /// What the peer has synced to disk (EVT-24).
    pub(super) persisted: Vector,
    /// The peer's flags, which precede its first announcement.
    pub(super) flags: Flags,
    /// The memory that the peer has left, if it has a limit (MEM-04).
    pub(super) memory: Option<MemberRoom>,
    /// What follows from the peer's latest `BACKLOG` since the last pull.
    pub(super) estimate: Option<Estimate>,
    /// The memory that the catch-up may take, if the last pull was a probe (MEM-16).
    pub(super) probe_room: Option<u64>,
    pub(super) transfer: Option<Transfer>,
    /// The unanswered pull: a write that the answer must contain, and when it counts as stalled.
    pub(super) pull: Option<(Dot, Instant)>,
    /// Whether the entries were equal when the two vectors were last equal, if that is news.
    pub(super) agrees: Option<bool>,
    phase: Phase,
    sent_flags: Option<Flags>,
    sent_memory: Option<MemberRoom>,
    /// What the peer had when the unanswered `SYNC` was sent.
    syncing: Option<Vector>,
    /// The storage ticket for which the peer's `SYNC` waits.
    sync_ticket: Option<u64>,
    refresh: Refresh,
    /// True while the parts belong to the replica's staged catch-up.
    is_staging: bool,
    binding: [u8; 32],
    /// Announced rows that this replica may lack.
    ahead: SortedMap<ReplicaId, u64>,
    frames: FrameReader,
    parts: PartReader,
}

#[derive(Debug)]
enum Phase {
    /// The peer's `HELLO` has not arrived.
    Hello,
    /// The opener cannot read the acceptor's schema. It closes once the acceptor has seen its own.
    Refusing(Fault),
    /// The peer's first announcement is incomplete.
    Vector,
    Ready,
}

/// The requests for a current announcement (EVT-23). Each end has at most one in flight.
#[derive(Debug, Default)]
struct Refresh {
    /// True if a `REFRESH` has to be sent, because any earlier one is too old.
    is_due: bool,
    is_in_flight: bool,
    /// True if the peer waits for `REFRESHED`.
    owes_answer: bool,
}

/// The reason for closing a channel.
#[derive(Clone, Debug)]
pub(super) struct Fault {
    pub(super) code: CloseCode,
    /// A description for the operator, if the code does not say everything.
    pub(super) text: Option<String>,
    /// True if this replica has to withdraw (EVT-32).
    pub(super) fences: bool,
    /// True if a delta did not fit in memory (MEM-14).
    pub(super) lacks_memory: bool,
}

/// What a channel needs of its collection to handle frames.
#[derive(Debug)]
pub(super) struct Host<'a> {
    pub(super) config: &'a Config,
    pub(super) replica: &'a mut Replica,
    pub(super) counters: &'a mut Counters,
    /// The memory that an unfinished delta of this channel may take.
    pub(super) room: u64,
    /// What the unfinished deltas of the other channels hold.
    pub(super) others: Size,
    pub(super) clone_room: CloneRoom,
}

/// The memory for the clone of the state into which a long delta is merged (MEM-13).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CloneRoom {
    Ample,
    /// One clone fits, in place of that of a paused catch-up.
    Last,
    /// Another channel has the only clone that fits.
    Taken,
}

impl Channel {
    pub(super) fn new(
        (peer, id): (PeerId, ChannelId),
        ours: bool,
        binding: [u8; 32],
        recheck: Option<Instant>,
        cx: &Cx<'_>,
    ) -> Self {
        Self {
            peer,
            ours,
            since: cx.now(),
            recheck,
            sender: Sender::new(id),
            estimate: None,
            probe_room: None,
            has: Vector::default(),
            persisted: Vector::default(),
            flags: Flags::empty(),
            memory: None,
            transfer: None,
            pull: None,
            agrees: None,
            phase: Phase::Hello,
            sent_flags: None,
            sent_memory: None,
            syncing: None,
            sync_ticket: None,
            refresh: Refresh::default(),
            is_staging: false,
            binding,
            ahead: SortedMap::new(),
            frames: FrameReader::new(),
            parts: PartReader::default(),
        }
    }

    /// Sends this end's first frame.
    pub(super) fn greet(&mut self, config: &Config, replica: &Replica, cx: &mut Cx<'_>) {
        if self.ours {
            let proof = frames::proof(&config.key, &cx.id, &self.binding, &cx.shared.me);
            self.sender.send(
                frames::OPEN,
                [*cx.id.as_bytes(), *proof.as_bytes()].concat().into(),
                cx,
            );
        } else {
            self.hello(config, replica, cx);
        }
    }

    /// Returns true once both ends have accepted each other.
    pub(super) const fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Vector | Phase::Ready)
    }

    /// Returns true once the peer's whole vector is known.
    pub(super) const fn is_ready(&self) -> bool {
        matches!(self.phase, Phase::Ready)
    }

    pub(super) const fn says(&self, flag: Flags) -> bool {
        self.flags.contains(flag)
    }

    pub(super) fn was_told(&self, flag: Flags) -> bool {
        self.sent_flags.is_some_and(|flags| flags.contains(flag))
    }

    /// EVT-22: returns true if the peer is not closing, and will not rely on this replica when it does.
    pub(super) const fn stays(&self) -> bool {
        self.says(Flags::SAW_LEAVING) && !self.says(Flags::LEAVING)
    }

    /// Sends this replica's flags if they have changed. They precede its first announcement.
    pub(super) fn send_flags(&mut self, mut flags: Flags, cx: &mut Cx<'_>) {
        flags.set(Flags::SAW_LEAVING, self.says(Flags::LEAVING));
        let can_send = self.is_open() && self.sender.has_room();
        if can_send && self.sent_flags.replace(flags) != Some(flags) {
            self.sender.send(frames::FLAGS, wire::encode(&flags.bits()), cx);
        }
    }

    /// MEM-04: sends the memory that this replica has left, if that has changed.
    pub(super) fn send_memory(&mut self, room: Option<MemberRoom>, cx: &mut Cx<'_>) {
        if self.sent_memory != room && self.is_open() && self.sender.has_room() {
            self.sent_memory = room;
            self.sender.send(frames::MEMORY, wire::encode(&room), cx);
        }
    }

    /// EVT-24: answers the peer's `SYNC` when that is due, and sends one if `tracks` is true.
    pub(super) fn sync(&mut self, store: Option<&Store>, tracks: bool, cx: &mut Cx<'_>) {
        if !self.is_ready() || !self.sender.has_room() {
            return;
        }
        if self.sync_ticket.take_if(|it| store.is_some_and(|store| store.is_synced(*it))).is_some()
        {
            self.sender.send(frames::SYNCED, Bytes::new(), cx);
        }
        let is_behind = self.persisted.fingerprint() != self.has.fingerprint();
        if tracks && is_behind && self.syncing.is_none() && self.says(Flags::DURABLE) {
            self.syncing = Some(self.has.clone());
            self.sender.send(frames::SYNC, Bytes::new(), cx);
        }
    }

    /// Asks for a current announcement. Before the flags arrive, the first one is still to come.
    pub(super) const fn request_refresh(&mut self) {
        self.refresh.is_due = self.says(Flags::REFRESHES);
    }

    pub(super) const fn is_refreshing(&self) -> bool {
        self.refresh.is_due || self.refresh.is_in_flight
    }

    /// EVT-23: answers the peer's `REFRESH`, and sends one if that is due.
    pub(super) fn refresh(&mut self, content: &Content, cx: &mut Cx<'_>) {
        let Self { refresh, sender, .. } = self;
        if refresh.owes_answer && sender.announce(content, cx) && sender.has_room() {
            refresh.owes_answer = false;
            sender.send(frames::REFRESHED, Bytes::new(), cx);
        }
        if refresh.is_due && !refresh.is_in_flight && sender.has_room() {
            refresh.is_due = false;
            refresh.is_in_flight = true;
            sender.send(frames::REFRESH, Bytes::new(), cx);
        }
    }

    /// Returns the reason if this end has already decided to refuse the peer.
    pub(super) fn refusal(&self) -> Option<Fault> {
        if let Phase::Refusing(fault) = &self.phase { Some(fault.clone()) } else { None }
    }

    /// Returns an announced write that `seen` lacks.
    pub(super) fn missing(&self, seen: &Vector) -> Option<Dot> {
        self.ahead.iter().map(|(id, top)| id.dot(*top)).find(|dot| !seen.contains(*dot))
    }

    /// Forgets announced rows up to the first that is missing, so that it is found at once.
    pub(super) fn forget_seen(&mut self, seen: &Vector) {
        while let Some((replica, announced)) = self.ahead.first_key_value()
            && seen.get(*replica) >= *announced
        {
            self.ahead.pop_first();
        }
    }

    pub(super) fn on_data(
        &mut self,
        mut chunk: Bytes,
        host: &mut Host<'_>,
        cx: &mut Cx<'_>,
    ) -> Result<(), Fault> {
        host.counters.bytes_received += chunk.len() as u64;
        let mut has_delta = false;
        while let Some(frame) = self.frames.read(&mut chunk, frames::limit).map_err(violation)? {
            let payload = &frame.payload[..];
            has_delta |= matches!(frame.kind, frames::DELTA | frames::CATCH_UP);
            match (&self.phase, frame.kind) {
                (Phase::Refusing(fault), _) => return Err(fault.clone()),
                (Phase::Hello, frames::HELLO) => self.on_hello(payload, host, cx)?,
                (Phase::Vector | Phase::Ready, frames::HAVE) => self.on_have(payload, host)?,
                (Phase::Ready, frames::DELTA) => self.on_delta(payload, host)?,
                (Phase::Ready, frames::PULL) => {
                    if !self.sender.on_pull(&host.replica.state, &host.replica.tail) {
                        return Err(violation("it pulled twice without waiting for the answer"));
                    }
                }
                (Phase::Ready, frames::DONE) => {
                    let seen = host.replica.state.content().seen();
                    let kept =
                        self.pull.take().is_some_and(|(promised, _)| seen.contains(promised));
                    if !kept || self.is_source(host.replica) {
                        return Err(violation("its answer lacks writes that it announced"));
                    }
                }
                (Phase::Vector | Phase::Ready, frames::FLAGS) => {
                    let flags = Flags::from_bits_retain(wire::decode(payload).map_err(violation)?);
                    self.flags = flags;
                    self.sender.on_flags(flags);
                }
                (Phase::Vector | Phase::Ready, frames::MEMORY) => {
                    self.memory = wire::decode(payload).map_err(violation)?;
                    self.sender.is_limited = self.memory.is_some();
                }
                (Phase::Ready, frames::BACKLOG) => self.on_backlog(payload, host)?,
                (Phase::Ready, frames::RESUME) => self.on_resume(payload)?,
                (Phase::Ready, frames::CATCH_UP) => self.on_catch_up(payload, host, cx)?,
                (Phase::Vector | Phase::Ready, frames::SYNC) => {
                    self.sync_ticket = host.replica.store.as_ref().map(Store::ticket);
                }
                (Phase::Ready, frames::SYNCED) => {
                    let synced = self.syncing.take();
                    self.persisted = synced.ok_or_else(|| violation("it answered no request"))?;
                }
                (Phase::Vector | Phase::Ready, frames::REFRESH) => self.refresh.owes_answer = true,
                (Phase::Ready, frames::REFRESHED) if self.refresh.is_in_flight => {
                    self.refresh.is_in_flight = false;
                }
                (_, kind) => {
                    return Err(violation(format!("a frame of kind {kind} is out of order")));
                }
            }
        }
        // On a slow link a whole frame takes longer than a stall.
        if has_delta || self.frames.held() > 0 {
            self.pull = self.pull.map(|(promised, _)| (promised, self.stalls_at(host.replica, cx)));
        }
        Ok(())
    }

    fn hello(&mut self, config: &Config, replica: &Replica, cx: &mut Cx<'_>) {
        let hello = Hello {
            proof: frames::proof(&config.key, &cx.id, &self.binding, &cx.shared.me).into(),
            has_data: !replica.state.content().seen().is_empty(),
            schema: config.schema.as_deref().cloned(),
        };
        self.sender.send(frames::HELLO, wire::encode(&hello), cx);
    }

    fn on_hello(&mut self, payload: &[u8], host: &Host<'_>, cx: &mut Cx<'_>) -> Result<(), Fault> {
        let hello: Hello = wire::decode(payload).map_err(violation)?;
        // Hashes are compared in constant time.
        if frames::proof(&host.config.key, &cx.id, &self.binding, &self.peer) != hello.proof {
            return Err(CloseCode::GROUP_NOT_FOUND.into());
        }
        if self.ours {
            self.hello(host.config, host.replica, cx);
        }
        let seen = host.replica.state.content().seen();
        let schemas = host.config.schema.as_deref().zip(hello.schema.as_ref());
        if let Some(mismatch) = schemas.and_then(|(ours, theirs)| ours.mismatch(theirs)) {
            let text = Some(printable(&mismatch.explain(format!("on member {}", self.peer))));
            let fences = hello.has_data && seen.is_empty();
            let fault =
                Fault { code: CloseCode::GROUP_OTHER_TYPE, text, fences, lacks_memory: false };
            if !self.ours || fences {
                return Err(fault);
            }
            self.phase = Phase::Refusing(fault);
            return Ok(());
        }
        self.phase = Phase::Vector;
        self.sender.changed(seen.iter().map(|dot| dot.replica));
        Ok(())
    }

    fn on_have(&mut self, payload: &[u8], host: &Host<'_>) -> Result<(), Fault> {
        let Have { rows, checksums } = wire::decode(payload).map_err(violation)?;
        let content = host.replica.state.content();
        for dot in rows {
            self.has.raise(dot);
            self.sender.theirs.raise(dot);
            if !content.seen().contains(dot) {
                self.ahead.insert(dot.replica, dot.counter);
            }
        }
        if let Some((vector, entries)) = checksums {
            self.phase = Phase::Ready;
            if vector == content.seen().fingerprint() {
                self.agrees = Some(entries == content.checksum());
            }
        }
        self.check_rows()
    }

    fn on_backlog(&mut self, payload: &[u8], host: &Host<'_>) -> Result<(), Fault> {
        let backlog = wire::decode(payload).map_err(violation)?;
        self.estimate = Some(Estimate::new(backlog, &self.has, &host.replica.state));
        Ok(())
    }

    fn on_resume(&mut self, payload: &[u8]) -> Result<(), Fault> {
        if self.sender.is_answering() {
            return Err(violation("it pulled twice without waiting for the answer"));
        }
        let rows: Vec<Dot> = wire::decode(payload).map_err(violation)?;
        let staged = self.sender.staged.get_or_insert_default();
        rows.into_iter().for_each(|dot| staged.raise(dot));
        self.check_rows()
    }

    fn on_catch_up(
        &mut self,
        payload: &[u8],
        host: &mut Host<'_>,
        cx: &Cx<'_>,
    ) -> Result<(), Fault> {
        let resumed: bool = wire::decode(payload).map_err(violation)?;
        let in_delta = self.is_staging || self.transfer.is_some() || !self.parts.is_empty();
        if self.pull.is_none() || in_delta {
            return Err(violation("it began a catch-up out of order"));
        }
        let room = host.replica.room(Size::default());
        if self.estimate.take().is_some_and(|it| !it.may_fit(Method::CatchUp, room)) {
            return Err(MergeError::NoMemory.into());
        }
        if !resumed && host.clone_room == CloneRoom::Taken {
            return Err(CloseCode::CANCELLED.into());
        }
        self.is_staging = host.replica.stage(self.peer, &self.has, resumed, cx.now());
        // MEM-12: a second catch-up would hold the same entries again.
        if !self.is_staging && (resumed || host.replica.ceiling.is_some()) {
            return Err(CloseCode::CANCELLED.into());
        }
        Ok(())
    }

    fn on_delta(&mut self, payload: &[u8], host: &mut Host<'_>) -> Result<(), Fault> {
        // A large delta from another neighbour has replaced the state that this one was added to.
        let is_outdated = self.transfer.as_ref().is_some_and(|it| it.epoch != host.replica.epoch);
        if is_outdated || self.is_staging && !self.is_source(host.replica) {
            return Err(CloseCode::CANCELLED.into());
        }
        self.parts.read(payload, |part| {
            if !part.last && !self.is_staging && self.transfer.is_none() {
                match host.clone_room {
                    CloneRoom::Ample => {}
                    CloneRoom::Last => host.replica.discard_paused_catch_up(),
                    CloneRoom::Taken => return Err(Fault::from(CloseCode::CANCELLED)),
                }
            }
            let row = |dot| {
                self.has.raise(dot);
                self.sender.theirs.raise(dot);
            };
            if self.is_staging {
                if self.probe_room.is_some_and(|room| host.replica.staged_size().memory() > room) {
                    return Err(MergeError::NoMemory.into());
                }
                host.replica.merge_staged(part, host.others, row)?;
            } else {
                host.replica.merge(part, &mut self.transfer, host.room, host.others, row)?;
            }
            self.is_staging &= !part.last;
            host.counters.merges += u64::from(part.last);
            Ok(())
        })?;
        self.check_rows()
    }

    /// Returns true if the peer is sending the staged catch-up, or was asked to.
    fn is_source(&self, replica: &Replica) -> bool {
        replica.staged.as_ref().is_some_and(|staged| staged.source() == Some(self.peer))
    }

    /// Returns when a pull counts as stalled, unless data arrives. A long delta gets more time,
    /// because another neighbour would have to repeat some or all of it.
    pub(super) fn stalls_at(&self, replica: &Replica, cx: &Cx<'_>) -> Instant {
        let rtt = cx.env.paths.rtt(&self.peer).unwrap_or_default();
        let patience = match &replica.staged {
            Some(staged) if self.is_source(replica) => staged.patience(),
            _ if self.transfer.is_some() => limits::EVENTUAL_PULL_STALL * 5,
            _ => limits::EVENTUAL_PULL_STALL,
        };
        cx.now() + patience + rtt.saturating_mul(2)
    }

    fn check_rows(&self) -> Result<(), Fault> {
        let limit = 2 * limits::EVENTUAL_REPLICAS;
        if self.has.len().max(self.sender.staged.as_ref().map_or(0, Vector::len)) <= limit {
            return Ok(());
        }
        let text = Some(format!("its version vector has more than {limit} rows"));
        Err(Fault { text, ..CloseCode::GROUP_TOO_LARGE.into() })
    }
}

impl From<CloseCode> for Fault {
    fn from(code: CloseCode) -> Self {
        Self { code, text: None, fences: false, lacks_memory: false }
    }
}

impl From<DeltaError> for Fault {
    fn from(error: DeltaError) -> Self {
        match error {
            DeltaError::TooLarge { .. } => {
                Self { code: CloseCode::GROUP_TOO_LARGE, ..violation(error) }
            }
            _ => violation(error),
        }
    }
}

impl From<MergeError> for Fault {
    fn from(error: MergeError) -> Self {
        match error {
            MergeError::Invalid(error) => error.into(),
            MergeError::NoMemory => Self { lacks_memory: true, ..CloseCode::CANCELLED.into() },
        }
    }
}

fn violation(what: impl ToString) -> Fault {
    Fault { text: Some(what.to_string()), ..CloseCode::PROTOCOL_VIOLATION.into() }
}

/// Replaces control characters, which the names in a peer's schema may contain.
fn printable(text: &str) -> String {
    text.replace(char::is_control, "\u{fffd}")
}
