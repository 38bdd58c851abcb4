//! The control channel of a connection: its handshake frames, and those of discovery and NAT traversal.

use bytes::Bytes;

use super::{Env, Link, LinksCore, Output, Phase, hello, trial};
use crate::{
    core::Outbox,
    discovery,
    ids::{LinkId, Side},
    limits,
    wire::{CloseCode, Frame, FrameError, Head, Protocol, header},
};

impl LinksCore {
    /// Opens the control channel of an outgoing connection, and sends its first frame.
    pub(super) fn open_control(
        &mut self,
        link: LinkId,
        state: &mut Link,
        out: &mut Outbox<Output>,
    ) {
        let channel = self.resources.next_channel(Protocol::Control);
        state.control = Some(channel);
        self.channels.open(link, channel, Protocol::Control);
        out.push(Output::OpenChannel { link, channel, protocol: Protocol::Control });
        let mut head = Head::new().with(&[Protocol::Control as u8]);
        if state.trial_bytes.is_some() {
            trial::write(channel, core::mem::replace(&mut head, Head::new()), Bytes::new(), out);
        }
        match state.phase {
            Phase::Trial => trial::send_data(channel, out),
            Phase::AwaitProof => self.send_proof(state, head, out),
            _ => self.send_hello(channel, head, out),
        }
    }

    pub(super) fn on_control(
        &mut self,
        env: Env<'_>,
        link: LinkId,
        mut chunk: Bytes,
        out: &mut Outbox<Output>,
    ) {
        let (ours, reach) = (self.limits.hello_bytes, self.steering.on);
        let limit =
            |kind| frame_limit(kind, reach).map(|limit| hello::local_limit(kind, limit, ours));
        while let Some(state) = self.links.get_mut(&link) {
            match state.reader.read(&mut chunk, limit) {
                Ok(Some(frame)) => self.on_frame(env, link, frame, out),
                Ok(None) => return,
                // The hello is within the protocol's size limit but exceeds the configured one
                // (LINK-15).
                Err(FrameError::TooLong { kind: hello::HELLO, length, .. })
                    if length <= limits::HELLO_BYTES && state.admitted_at.is_none() =>
                {
                    return self.refuse(env, link, CloseCode::NOT_ADMITTED, out);
                }
                Err(_) => return self.violation(env, link, out),
            }
        }
    }

    fn on_frame(&mut self, env: Env<'_>, link: LinkId, frame: Frame, out: &mut Outbox<Output>) {
        let Some(state) = self.links.get(&link) else { return };
        match (&state.phase, frame.kind) {
            (_, hello::PROOF) => self.on_proof(env, link, &frame.payload, out),
            (_, hello::TRIAL) => self.on_trial(env, link, frame.payload, out),
            (Phase::AwaitProof, hello::HELLO) => {
                self.refuse(env, link, CloseCode::SECRET_REQUIRED, out);
            }
            (Phase::AwaitHello, hello::HELLO) => self.on_hello(env, link, &frame.payload, out),
            (Phase::AwaitReady(_), hello::READY) if frame.payload.is_empty() => {
                self.admit(env, link, out);
            }
            // A channel that overtook this frame has already completed the handshake.
            (Phase::Admitted(_), hello::READY)
                if frame.payload.is_empty() && state.side == Side::Listener => {}
            (Phase::Admitted(_), kind) if kind != hello::HELLO && kind != hello::READY => {
                let peer = state.peer;
                out.push(Output::Control { peer, link, kind, payload: frame.payload });
            }
            _ => self.violation(env, link, out),
        }
    }

    pub(super) fn send_control(
        &self,
        link: LinkId,
        kind: u8,
        payload: Bytes,
        out: &mut Outbox<Output>,
    ) {
        debug_assert!(
            frame_limit(kind, self.steering.on)
                .is_some_and(|limit| payload.len() <= limit as usize)
        );
        if let Some(channel) = self.links.get(&link).and_then(|state| state.control) {
            let head = Head::new().with(&header(kind, payload.len() as u32));
            out.push(Output::Write { channel, head, body: payload });
        }
    }
}

/// Returns the maximum payload length for a kind of control frame (WIRE-03).
fn frame_limit(kind: u8, reach: bool) -> Option<u32> {
    let of_reach = crate::reach::frames::control_limit(kind).filter(|_| reach);
    hello::limit(kind).or_else(|| discovery::frames::limit(kind)).or(of_reach)
}
