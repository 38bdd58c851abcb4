//! One connection: the phases of its handshake, and the frames of its control channel.

use alloc::{boxed::Box, vec::Vec};
use core::time::Duration;

use bytes::Bytes;

use super::{
    DownReason, Env, Output, Path, Policy,
    context::{Close, Cx, Timer, Verdict},
    hello::{self, Hello, HelloVersion},
    secrets::MAC_BYTES,
    usage::Usage,
};
use crate::{
    discovery::{self, PeerEntry, SignedPeerEntry},
    ids::{ChannelId, LinkId, PeerId, Side},
    limits,
    support::sorted::SortedMap,
    tickets,
    time::Instant,
    wire::{CloseCode, Frame, FrameError, FrameReader, Head, Protocol},
};

/// The payload of a trial's frames.
static FILLER: [u8; limits::TRIAL_FRAME as usize] = [0; limits::TRIAL_FRAME as usize];

/// The connections that are in their handshake or admitted.
pub(super) type LinkTable = SortedMap<LinkId, Link>;

/// The handshake and the control channel of one connection.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) id: LinkId,
    pub(super) peer: PeerId,
    pub(super) side: Side,
    /// The TLS channel binding, known only to the two ends of the connection.
    pub(super) binding: [u8; 32],
    rtt: Duration,
    phase: Phase,
    /// The control channel, once it is open.
    control: Option<ChannelId>,
    reader: FrameReader,
    /// The bytes of trial frames that have arrived, if the connection replaces a working one.
    trial_bytes: Option<u32>,
    /// The peer's latest proof of its secrets. `None` in an open network.
    proof: Option<Box<[u8]>>,
    /// The version of the peer's hello, once that has been accepted.
    version: HelloVersion,
    admitted_at: Option<Instant>,
    /// True if this node got a ticket during the handshake, which its hello may lack (TKT-09).
    may_lack_ticket: bool,
    pub(super) usage: Usage,
}

impl Link {
    pub(super) fn new(
        id: LinkId,
        peer: PeerId,
        side: Side,
        rtt: Duration,
        binding: [u8; 32],
        policy: &Policy,
    ) -> Self {
        Self {
            id,
            peer,
            side,
            binding,
            rtt,
            phase: Phase::first(policy),
            control: None,
            reader: FrameReader::new(),
            trial_bytes: None,
            proof: None,
            version: HelloVersion::default(),
            admitted_at: None,
            may_lack_ticket: false,
            usage: Usage::new(side),
        }
    }

    pub(super) const fn phase(&self) -> &Phase {
        &self.phase
    }

    pub(super) const fn control(&self) -> Option<ChannelId> {
        self.control
    }

    pub(super) const fn version(&self) -> HelloVersion {
        self.version
    }

    pub(super) const fn admitted_at(&self) -> Option<Instant> {
        self.admitted_at
    }

    pub(super) const fn is_admitted(&self) -> bool {
        self.admitted_at.is_some()
    }

    /// Returns true if the dialler has announced this as the replacement of a working connection.
    pub(super) const fn is_upgrade(&self) -> bool {
        self.trial_bytes.is_some()
    }

    /// Returns true if the peer has refused this node without having seen all its tickets.
    pub(super) fn is_outdated_refusal(&self, reason: DownReason) -> bool {
        self.may_lack_ticket && !self.is_admitted() && is_ticket_refusal(reason)
    }

    /// Marks a new outgoing connection as the replacement of a working one (LINK-40).
    pub(super) fn plan_upgrade(&mut self, needs_trial: bool, cx: &mut Cx<'_>) {
        self.trial_bytes = Some(0);
        if needs_trial {
            self.phase = Phase::Trial;
            let time = limits::TRIAL_TIME + limits::TRIAL_ROUND_TRIPS * self.rtt;
            cx.start_timer(Timer::Handshake(self.id), time);
        }
    }

    /// Opens the control channel of an outgoing connection, and sends its first frame.
    pub(super) fn open_control(&mut self, cx: &mut Cx<'_>) -> ChannelId {
        let channel = cx.shared.resources.next_channel(Protocol::Control);
        self.control = Some(channel);
        cx.out.push(Output::OpenChannel { link: self.id, channel, protocol: Protocol::Control });
        let mut head = Head::new().with(&[Protocol::Control as u8]);
        if self.is_upgrade() {
            let head = core::mem::replace(&mut head, Head::new());
            cx.write_frame(channel, head, hello::TRIAL, Bytes::new());
        }
        self.begin_phase(channel, head, cx);
        channel
    }

    /// Takes the first channel of an incoming connection as its control channel. Returns false for
    /// any other.
    pub(super) fn accept_control(&mut self, channel: ChannelId) -> bool {
        let is_first = self.side == Side::Listener && self.control.is_none();
        if is_first {
            self.control = Some(channel);
        }
        is_first
    }

    /// Handles the control frames in `chunk`, up to the first on which admission has to decide.
    pub(super) fn read(&mut self, chunk: &mut Bytes, cx: &mut Cx<'_>) -> Verdict<Option<Greeting>> {
        while let Some(Frame { kind, payload }) = self.next_frame(chunk, cx)? {
            match (&self.phase, kind) {
                (_, hello::PROOF) => self.on_proof(&payload, cx)?,
                (_, hello::TRIAL) => self.on_trial(payload, cx)?,
                (Phase::AwaitProof, hello::HELLO) => {
                    return Err(Close::Refusal(self.id, CloseCode::SECRET_REQUIRED));
                }
                (Phase::AwaitHello, hello::HELLO) => return Ok(Some(Greeting::Hello(payload))),
                (Phase::AwaitReady(_), hello::READY) if payload.is_empty() => {
                    return Ok(Some(Greeting::Ready));
                }
                // A channel that overtook this frame has already completed the handshake.
                (Phase::Admitted(_), hello::READY)
                    if payload.is_empty() && self.side == Side::Listener => {}
                (Phase::Admitted(_), _) if kind != hello::HELLO && kind != hello::READY => {
                    cx.out.push(Output::Control { peer: self.peer, link: self.id, kind, payload });
                }
                _ => return Err(Close::Violation(self.id)),
            }
        }
        Ok(None)
    }

    pub(super) fn send_control(&self, kind: u8, payload: Bytes, cx: &mut Cx<'_>) {
        debug_assert!(
            frame_limit(kind, cx.shared.own.has_reach())
                .is_some_and(|limit| payload.len() <= limit as usize)
        );
        if let Some(channel) = self.control {
            cx.write_frame(channel, Head::new(), kind, payload);
        }
    }

    /// Answers the peer's accepted hello: the listener with its own, and the dialler with `READY`.
    pub(super) fn answer(&mut self, theirs: Hello, cx: &mut Cx<'_>) {
        self.version = theirs.version;
        self.phase = Phase::AwaitReady(theirs.entry);
        let Some(control) = self.control else { return };
        match self.side {
            Side::Listener => cx.send_hello(control, Head::new()),
            Side::Dialer => cx.write_frame(control, Head::new(), hello::READY, Bytes::new()),
        }
    }

    /// Ends the handshake, and returns the connection as the other cores see it.
    pub(super) fn on_admitted(&mut self, record: PeerEntry, cx: &mut Cx<'_>) -> Path {
        self.phase = Phase::Admitted(record);
        self.admitted_at = Some(cx.now());
        cx.shared.timers.cancel(&Timer::Handshake(self.id));
        Path { link: self.id, rtt: self.rtt, side: self.side }
    }

    /// Returns the record of an admitted peer: that of the catalog, or else the last known one.
    pub(super) fn refresh_record(&mut self, env: Env<'_>) -> Option<&PeerEntry> {
        let Phase::Admitted(record) = &mut self.phase else { return None };
        if let Some(current) = env.catalog.get(&self.peer) {
            record.clone_from(current);
        }
        Some(record)
    }

    pub(super) fn on_rtt(&mut self, rtt: Duration, cx: &mut Cx<'_>) {
        self.rtt = rtt;
        if cx.shared.paths.sample_rtt(&self.peer, self.id, rtt) {
            cx.out.push(Output::Path { peer: self.peer, rtt: Some(rtt) });
        }
    }

    pub(super) const fn on_new_ticket(&mut self) {
        self.may_lack_ticket |= !self.is_admitted();
    }

    /// LINK-23: proves this node's new secrets, and checks the peer's proof against them.
    pub(super) fn on_secrets_changed(&mut self, cx: &mut Cx<'_>) -> Verdict {
        match self.phase {
            Phase::Trial => {}
            Phase::AwaitProof => {
                if self.side == Side::Dialer {
                    self.send_proof(Head::new(), cx);
                }
                if self.proof.is_some() {
                    self.check_first_proof(cx)?;
                }
            }
            _ if self.proof.is_some() => {
                self.send_proof(Head::new(), cx);
                self.review_proof(cx)?;
            }
            _ => return Err(Close::Refusal(self.id, CloseCode::SECRET_REQUIRED)),
        }
        Ok(())
    }

    /// LINK-48: gives the handshake the time back that this node has `lost` to late timers.
    pub(super) fn on_lag(&self, lost: Duration, cx: &mut Cx<'_>) {
        let (timer, now) = (Timer::Handshake(self.id), cx.now());
        // A trial measures its path, and a working connection stays if it fails.
        if !matches!(self.phase, Phase::Trial)
            && let Some(at) = cx.shared.timers.at(&timer).filter(|at| *at > now)
        {
            let latest = now + cx.shared.limits.handshake_timeout;
            cx.shared.timers.set(timer, Some((at + lost).min(latest)));
        }
    }

    /// Decides how to close a connection whose trial or handshake has taken too long.
    pub(super) fn on_timeout(&self) -> Close {
        if !matches!(self.phase, Phase::Trial) {
            return Close::Refusal(self.id, CloseCode::TIMEOUT);
        }
        tracing::debug!(peer = %self.peer, bytes = self.trial_bytes, "a path failed its trial");
        Close::Normal(self.id, CloseCode::DUPLICATE)
    }

    /// Sends what the dialler begins its current phase with, after the bytes of `head`.
    fn begin_phase(&self, control: ChannelId, head: Head, cx: &mut Cx<'_>) {
        match self.phase {
            Phase::Trial => {
                for _ in 0..limits::TRIAL_WINDOW / limits::TRIAL_FRAME {
                    cx.write_frame(control, Head::new(), hello::TRIAL, Bytes::from_static(&FILLER));
                }
            }
            Phase::AwaitProof => self.send_proof(head, cx),
            _ => cx.send_hello(control, head),
        }
    }

    fn next_frame(&mut self, chunk: &mut Bytes, cx: &Cx<'_>) -> Verdict<Option<Frame>> {
        let (ours, reach) = (cx.shared.limits.hello_bytes, cx.shared.own.has_reach());
        let limit =
            |kind| frame_limit(kind, reach).map(|limit| hello::local_limit(kind, limit, ours));
        self.reader.read(chunk, limit).map_err(|error| match error {
            // The hello is within the protocol's size limit but exceeds the configured one
            // (LINK-15).
            FrameError::TooLong { kind: hello::HELLO, length, .. }
                if length <= limits::HELLO_BYTES && !self.is_admitted() =>
            {
                Close::Refusal(self.id, CloseCode::NOT_ADMITTED)
            }
            _ => Close::Violation(self.id),
        })
    }

    /// LINK-40: the listener echoes each frame of a trial, and each echo releases the dialler's next.
    fn on_trial(&mut self, payload: Bytes, cx: &mut Cx<'_>) -> Verdict {
        let Some(control) = self.control else { return Ok(()) };
        let received = self.trial_bytes.unwrap_or(0) + payload.len() as u32;
        self.trial_bytes = Some(received);
        match (&self.phase, self.side) {
            _ if received > limits::TRIAL_BYTES => return Err(Close::Violation(self.id)),
            (Phase::Trial, _) if payload.len() == FILLER.len() => {
                if received + limits::TRIAL_WINDOW <= limits::TRIAL_BYTES {
                    cx.write_frame(control, Head::new(), hello::TRIAL, payload);
                } else if received == limits::TRIAL_BYTES {
                    self.phase = Phase::first(&cx.shared.policy);
                    cx.start_timer(Timer::Handshake(self.id), cx.shared.limits.handshake_timeout);
                    self.begin_phase(control, Head::new(), cx);
                }
            }
            (Phase::AwaitProof | Phase::AwaitHello, Side::Listener) if payload.is_empty() => {}
            (Phase::AwaitProof | Phase::AwaitHello, Side::Listener) => {
                // Only a peer that is admitted on another connection gets an echo.
                if cx.shared.paths.get(&self.peer).is_none() {
                    return Err(Close::Normal(self.id, CloseCode::DUPLICATE));
                }
                cx.write_frame(control, Head::new(), hello::TRIAL, payload);
            }
            _ => return Err(Close::Violation(self.id)),
        }
        Ok(())
    }

    /// Handles the peer's first proof (LINK-21), or a later one after its secrets changed
    /// (LINK-23).
    fn on_proof(&mut self, proof: &[u8], cx: &mut Cx<'_>) -> Verdict {
        if proof.is_empty() || !proof.len().is_multiple_of(MAC_BYTES) {
            return Err(Close::Violation(self.id));
        }
        let is_first = self.proof.replace(proof.into()).is_none();
        match self.phase {
            Phase::AwaitProof => self.check_first_proof(cx),
            _ if !is_first => self.review_proof(cx),
            Phase::AwaitHello => Err(Close::Refusal(self.id, CloseCode::SECRET_UNEXPECTED)),
            Phase::Trial | Phase::AwaitReady(_) | Phase::Admitted(_) => {
                Err(Close::Violation(self.id))
            }
        }
    }

    /// Continues the handshake if the peer has proven a secret.
    fn check_first_proof(&mut self, cx: &mut Cx<'_>) -> Verdict {
        let timer = Timer::Secret(self.id);
        if self.is_proven(cx) {
            cx.shared.timers.cancel(&timer);
            self.phase = Phase::AwaitHello;
            match (self.side, self.control) {
                (Side::Dialer, Some(control)) => cx.send_hello(control, Head::new()),
                _ => self.send_proof(Head::new(), cx),
            }
        } else if !cx.shared.policy.is_private() {
            return Err(Close::Refusal(self.id, CloseCode::SECRET_MISMATCH));
        } else if cx.shared.timers.at(&timer).is_none() {
            // LINK-50: both ends are reading their directories again, and either may be outdated.
            cx.start_timer(timer, limits::SECRET_REREAD);
        }
        Ok(())
    }

    /// Closes a connection whose ends no longer share a secret. An admitted one gets a grace
    /// period, because the peer's next proof may be in flight.
    fn review_proof(&self, cx: &mut Cx<'_>) -> Verdict {
        let timer = Timer::Secret(self.id);
        let policy = &cx.shared.policy;
        // A private node has verified the peer's user, which a new secret does not change.
        if policy.secrets().is_none() || policy.is_private() || self.is_proven(cx) {
            cx.shared.timers.cancel(&timer);
        } else if !self.is_admitted() {
            return Err(Close::Refusal(self.id, CloseCode::SECRET_MISMATCH));
        } else if cx.shared.timers.at(&timer).is_none() {
            cx.start_timer(timer, limits::SECRET_GRACE);
        }
        Ok(())
    }

    /// Sends a proof of each of our secrets, after the bytes of `head`.
    fn send_proof(&self, head: Head, cx: &mut Cx<'_>) {
        let Some((secrets, channel)) = cx.shared.policy.secrets().zip(self.control) else { return };
        let proof = secrets.prove(&self.proof_message(self.side, &cx.shared.me, &self.peer));
        cx.write_frame(channel, head, hello::PROOF, proof.into());
    }

    /// Returns true if the peer's latest proof covers one of our current secrets.
    fn is_proven(&self, cx: &Cx<'_>) -> bool {
        let theirs = if self.side == Side::Dialer { Side::Listener } else { Side::Dialer };
        let message = self.proof_message(theirs, &self.peer, &cx.shared.me);
        let both = cx.shared.policy.secrets().zip(self.proof.as_ref());
        both.is_some_and(|(secrets, proof)| secrets.verify(&message, proof))
    }

    /// Returns the message that a proof authenticates. The role prevents reflection, and the channel
    /// binding prevents replay on another connection.
    fn proof_message(&self, role: Side, prover: &PeerId, verifier: &PeerId) -> Vec<u8> {
        let role = [u8::from(role == Side::Listener)];
        [&role[..], &self.binding, prover.as_bytes(), verifier.as_bytes()].concat()
    }
}

#[derive(Debug)]
pub(super) enum Phase {
    /// The dialler waits for the echo of its trial.
    Trial,
    AwaitProof,
    AwaitHello,
    AwaitReady(SignedPeerEntry),
    /// Holds the peer's last known record, which the catalog may drop.
    Admitted(PeerEntry),
}

impl Phase {
    /// Returns the first phase of a handshake, which only a trial may precede.
    const fn first(policy: &Policy) -> Self {
        if policy.secrets().is_some() { Self::AwaitProof } else { Self::AwaitHello }
    }
}

/// A handshake frame whose outcome depends on the node's other connections.
pub(super) enum Greeting {
    Hello(Bytes),
    Ready,
}

/// Returns true if the peer closed a connection for a reason that a ticket of this node may remove.
pub(super) fn is_ticket_refusal(reason: DownReason) -> bool {
    let DownReason::Closed(code) = reason else { return false };
    code == CloseCode::NOT_ADMITTED || tickets::Refusal::of(code).is_some()
}

/// Returns the maximum payload length for a kind of control frame (WIRE-03).
fn frame_limit(kind: u8, reach: bool) -> Option<u32> {
    let of_reach = crate::reach::frames::control_limit(kind).filter(|_| reach);
    hello::limit(kind).or_else(|| discovery::frames::limit(kind)).or(of_reach)
}
