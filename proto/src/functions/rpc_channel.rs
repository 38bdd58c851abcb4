//! The RPC channel that multiplexes all calls from one node to another.
//!
//! Messages are split into parts that are interleaved, so a large message does not block small
//! ones.

use alloc::{sync::Arc, vec::Vec};
use core::time::Duration;

use bytes::Bytes;

use super::{
    Returned,
    declarations::Declarations,
    flow_control::{Flows, Next},
    frames::{
        ANSWER, Answer, CALL, CANCEL, Call, DENIED, FLOW, GRANT, LAYOUTS, Message, NUMBER_BYTES,
        OPTIONS, Options, PART, REFUSED, SPAN, STREAM, Streamed, Violation,
    },
    outgoing_message::{Outgoing, Sending},
    partial_payload::PartialPayload,
    send_queue::{SendQueue, UNDRAINED_MAX},
};
use crate::{
    ids::{FunctionId, PeerId},
    limits,
    schema::layouts::Layouts,
    support::{
        budget::Budget,
        invariants::{Check, Invariants},
        sorted::SortedMap,
    },
    time::Instant,
    trace::SpanContext,
    wire::{self, CloseCode, FrameReader, Head, header},
};

/// One end of an RPC channel.
#[derive(Debug)]
pub(super) struct RpcChannel {
    pub(super) peer: PeerId,
    /// True if this node is the caller on the channel, false if it is the handler.
    pub(super) ours: bool,
    pub(super) reader: FrameReader,
    /// When the last call on an outgoing channel finished, for the idle timer; `None` before the
    /// first.
    pub(super) used: Option<Instant>,
    pub(super) declarations: Declarations,
    waiting: SendQueue,
    /// The total size of the messages that are partly sent.
    unfinished: usize,
    /// Bytes written and not yet taken by the transport.
    undrained: u64,
    partial: SortedMap<u64, PartialMessage>,
    /// The announced size of all partly received messages.
    buffered: usize,
    flows: Flows,
    /// The tracing span of the next incoming call, with that call's number.
    span: Option<(u64, SpanContext)>,
}

/// A partly received message.
#[derive(Debug)]
struct PartialMessage {
    prefix: MessageHeader,
    payload: PartialPayload,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MessageHeader {
    Call(Call),
    Stream(Streamed),
    Answer(Answer),
}

/// The result of processing one received frame.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Received {
    Complete(MessageHeader, Bytes),
    Cancel(u64),
    Refused(u64, CloseCode),
    /// The peer has ended a call because this node lost access.
    Denied(u64, CloseCode),
    /// The call must be refused, because too many bytes of incomplete messages are buffered.
    BufferFull(u64),
    /// A chunk of a call's stream; empty at the end of the stream.
    Flow(u64, Bytes),
    /// The total bytes that may be sent on a call's stream.
    Grant(u64, u64),
    Nothing,
}

impl RpcChannel {
    pub(super) fn new(peer: PeerId, ours: bool, reader: FrameReader) -> Self {
        Self {
            peer,
            ours,
            reader,
            used: None,
            declarations: Declarations::default(),
            waiting: SendQueue::default(),
            unfinished: 0,
            undrained: 0,
            partial: SortedMap::new(),
            buffered: 0,
            flows: Flows::default(),
            span: None,
        }
    }

    pub(super) fn call(&mut self, call: Call, argument: Bytes, layouts: Option<Arc<Layouts>>) {
        self.put_call(&call, CALL, wire::encode(&call), argument, layouts);
    }

    /// Queues a streaming call. The handler may send up to the initial window; the caller must wait
    /// for a grant.
    pub(super) fn stream(
        &mut self,
        streamed: Streamed,
        argument: Bytes,
        layouts: Option<Arc<Layouts>>,
    ) {
        let number = streamed.call.number;
        self.flows.open(number, 0, streamed.window);
        self.put_call(&streamed.call, STREAM, wire::encode(&streamed), argument, layouts);
    }

    fn put_call(
        &mut self,
        call: &Call,
        kind: u8,
        prefix: Bytes,
        argument: Bytes,
        layouts: Option<Arc<Layouts>>,
    ) {
        self.put_span(call);
        let prefix = if call.options == Options::default() {
            Sending::First(kind, prefix.into())
        } else {
            Sending::First(OPTIONS, [wire::encode(&(call.options, kind)), prefix].concat())
        };
        let size = argument.len();
        let layouts = layouts.map(|layouts| (call.function, layouts));
        self.waiting
            .push(Outgoing { layouts, ..Outgoing::new(call.number, prefix, argument) }, size);
    }

    /// Accepts a streaming call and sends the caller its initial credit.
    pub(super) fn take_stream(&mut self, streamed: &Streamed) {
        let number = streamed.call.number;
        let granted = if streamed.form.fed { limits::FLOW_WINDOW } else { 0 };
        self.flows.open(number, streamed.window, granted);
        self.grant(number, granted);
    }

    /// Returns `true` if the memory limit allows one more incoming request stream.
    pub(super) fn has_room_for_flow(&self) -> bool {
        let flows = self.flows.reserved_bytes() + limits::FLOW_WINDOW;
        self.buffered as u64 + flows <= limits::CALLS_HELD as u64
    }

    /// Queues bytes of a stream, which are sent as credit allows. An empty chunk ends the request
    /// stream.
    pub(super) fn flow(&mut self, number: u64, bytes: Bytes) {
        if self.flows.put(number, bytes) {
            self.queue_flow(number);
        }
    }

    /// Records that the application consumed bytes of a stream, and queues a credit grant if one is
    /// due.
    pub(super) fn taken(
        &mut self,
        number: u64,
        bytes: u64,
        rtt_at: (Option<Duration>, Instant),
        budget: &Budget,
    ) {
        if let Some(granted) = self.flows.take(number, bytes, rtt_at, budget) {
            self.grant(number, granted);
        }
    }

    /// Returns the streams on which the host may submit more bytes, each with its new total limit.
    pub(super) fn more_room(&mut self) -> Vec<(u64, u64)> {
        self.flows.more_room()
    }

    fn grant(&mut self, number: u64, granted: u64) {
        self.put(number, GRANT, wire::encode(&(number, granted)).into(), Bytes::new());
    }

    fn queue_flow(&mut self, number: u64) {
        let turn = Outgoing::new(number, Sending::Flow, Bytes::new());
        self.waiting.push_bulk(turn);
    }

    /// Queues the outcome of a function, after the remaining data of its response stream.
    pub(super) fn respond(
        &mut self,
        number: u64,
        function: FunctionId,
        outcome: Result<Returned, CloseCode>,
    ) {
        let answer = |failed, value: Bytes| {
            let header = wire::encode(&Answer { number, failed, size: value.len() as u32 });
            Outgoing::new(number, Sending::First(ANSWER, header.into()), value)
        };
        let last = match outcome {
            Ok(Returned::Ok(value)) => answer(false, value),
            Ok(Returned::Err(value)) => answer(true, value),
            Err(code) => refusal(number, code),
        };
        self.put_last(Outgoing { response_of: Some(function), ..last });
    }

    pub(super) fn refuse(&mut self, number: u64, code: CloseCode) {
        self.put_last(refusal(number, code));
    }

    /// FUN-25: refuses a call because of its types, and lets the caller know the handler's.
    pub(super) fn refuse_type(&mut self, number: u64, function: FunctionId, ours: Arc<Layouts>) {
        let refusal = refusal(number, CloseCode::FUNCTION_OTHER_TYPE);
        self.put_last(Outgoing { layouts: Some((function, ours)), ..refusal });
    }

    /// Returns the number and function of each response that has not been sent completely.
    pub(super) fn unsent_responses(&self) -> impl Iterator<Item = (u64, FunctionId)> {
        let messages = self.waiting.iter().chain(self.flows.last_messages());
        messages.filter_map(|message| Some((message.number, message.response_of?)))
    }

    /// Cancels a call and notifies the handler. Returns `true` if the call had not been sent yet.
    pub(super) fn cancel(&mut self, number: u64) -> bool {
        let was_unsent = self.discard(number);
        if !was_unsent {
            self.put(number, CANCEL, wire::encode(&number).into(), Bytes::new());
        }
        was_unsent
    }

    /// FUN-21: ends a call at once, and tells the peer why. Returns `true` if the call had not been
    /// sent yet.
    pub(super) fn deny(&mut self, number: u64, code: CloseCode) -> bool {
        self.forget(number);
        let was_unsent = self.discard(number);
        if !was_unsent {
            self.put(number, DENIED, wire::encode(&(number, code)).into(), Bytes::new());
        }
        was_unsent
    }

    /// Drops all that is queued for a call. Returns `true` if the call itself had not been sent yet.
    fn discard(&mut self, number: u64) -> bool {
        self.flows.close(number);
        let mut was_unsent = false;
        self.waiting.retain(|message| {
            if message.number != number {
                return true;
            }
            was_unsent |= message.is_unsent(number);
            if let Sending::Continued(size) = message.prefix {
                self.unfinished -= size;
            }
            false
        });
        was_unsent
    }

    /// TRC-03: queues a call's tracing span directly before the call.
    fn put_span(&mut self, call: &Call) {
        if let Some(span) = call.span {
            let prefix = Sending::First(SPAN, wire::encode(&(call.number, span)).into());
            let span = Outgoing::new(call.number, prefix, Bytes::new());
            self.waiting.push(span, call.size as usize);
        }
    }

    fn take_span(&mut self, number: u64) -> Option<SpanContext> {
        self.span.take().filter(|(of, _)| *of == number).map(|(_, span)| span)
    }

    fn put(&mut self, number: u64, kind: u8, prefix: Vec<u8>, rest: Bytes) {
        let size = rest.len();
        self.waiting.push(Outgoing::new(number, Sending::First(kind, prefix), rest), size);
    }

    /// Queues the final message of a call, after the remaining data of its response stream.
    fn put_last(&mut self, last: Outgoing) {
        let size = last.rest.len();
        if let Some(last) = self.flows.put_last(last.number, last) {
            self.waiting.push(last, size);
        }
    }

    /// Returns the next frame to write, if flow control allows one.
    pub(super) fn next(&mut self) -> Option<(Head, Bytes)> {
        loop {
            // The limit is half of the receiver's, which learns of cancelled messages late.
            let room = (limits::CALLS_HELD / 2).saturating_sub(self.unfinished);
            let mut message = self.waiting.pop(self.undrained, room)?;
            let number = message.number;
            if matches!(message.prefix, Sending::Flow) {
                let (next, again) = self.flows.next(number);
                if again {
                    self.queue_flow(number);
                }
                match next {
                    Next::Part(part) => return Some(self.send(FLOW, number, part)),
                    Next::Last(last) => {
                        let size = last.rest.len();
                        self.waiting.push(last, size);
                    }
                    Next::Nothing => {}
                }
                continue;
            }
            let size = if let Sending::Continued(size) = message.prefix {
                size
            } else {
                self.unfinished += message.rest.len();
                message.rest.len()
            };
            let part = message.rest.split_to(message.rest.len().min(limits::CALL_PART));
            let prefix = core::mem::replace(&mut message.prefix, Sending::Continued(size));
            let mut declaration = None;
            if message.rest.is_empty() {
                self.unfinished -= size;
                // Messages overtake each other, so only now is it known what the peer has.
                declaration = (message.layouts)
                    .and_then(|(function, ours)| self.declarations.declare(function, &ours));
            } else {
                // The others go first.
                self.waiting.push_bulk(message);
            }
            let (head, body) = if let Sending::First(kind, mut prefix) = prefix {
                prefix.extend_from_slice(&part);
                let head = Head::new().with(&header(kind, prefix.len() as u32));
                self.undrained += (head.len() + prefix.len()) as u64;
                (head, Bytes::from(prefix))
            } else {
                self.send(PART, number, part)
            };
            let Some(declaration) = declaration else { return Some((head, body)) };
            self.undrained += declaration.len() as u64;
            let (first, rest) = declaration.split_at(wire::HEADER_LEN);
            return Some((Head::new().with(first), [rest, head.as_slice(), &body].concat().into()));
        }
    }

    /// Returns `true` if nothing is queued and the channel has room for another frame.
    pub(super) fn is_flushed(&self) -> bool {
        self.waiting.iter().next().is_none()
            && self.flows.is_empty()
            && self.undrained < UNDRAINED_MAX
    }

    fn send(&mut self, kind: u8, number: u64, part: Bytes) -> (Head, Bytes) {
        let head = Head::new().with(&header(kind, (NUMBER_BYTES + part.len()) as u32));
        let head = head.with(&number.to_be_bytes());
        self.undrained += (head.len() + part.len()) as u64;
        (head, part)
    }

    /// Returns the numbers of the calls that have not been sent at all, oldest first.
    pub(super) fn unsent(&self) -> impl Iterator<Item = u64> + '_ {
        let unsent = self.waiting.iter().filter(|message| message.is_unsent(message.number));
        let mut numbers: Vec<u64> = unsent.map(|message| message.number).collect();
        numbers.sort_unstable();
        numbers.into_iter()
    }

    pub(super) fn drained(&mut self, bytes: u32, now: Instant) {
        self.waiting.drained(bytes, now);
        self.undrained = self.undrained.saturating_sub(u64::from(bytes));
    }

    /// Processes a frame received from the peer.
    pub(super) fn on_frame(&mut self, kind: u8, payload: Bytes) -> Result<Received, Violation> {
        if kind == LAYOUTS {
            return self.declarations.on_frame(&payload).map(|()| Received::Nothing);
        }
        let message = Message::read(kind, payload).map_err(|_| Violation)?;
        match message {
            Message::Span(number, span) if !self.ours => {
                self.span = Some((number, span));
                Ok(Received::Nothing)
            }
            Message::Call(mut call, part) if !self.ours => {
                call.span = self.take_span(call.number);
                self.begin(call.number, MessageHeader::Call(call), call.size, part)
            }
            Message::Stream(mut streamed, part) if !self.ours => {
                let Call { number, size, .. } = streamed.call;
                streamed.call.span = self.take_span(number);
                self.begin(number, MessageHeader::Stream(streamed), size, part)
            }
            Message::Flow(number, bytes) => {
                if bytes.is_empty() && !self.ours {
                    self.flows.on_end(number);
                }
                let is_open = self.flows.on_data(number, bytes.len())?;
                Ok(if is_open { Received::Flow(number, bytes) } else { Received::Nothing })
            }
            Message::Grant(number, bytes) => {
                if self.flows.allow(number, bytes) {
                    self.queue_flow(number);
                }
                Ok(Received::Grant(number, self.flows.room(number, bytes)))
            }
            Message::Answer(answer, part) if self.ours => {
                self.flows.close(answer.number);
                self.begin(answer.number, MessageHeader::Answer(answer), answer.size, part)
            }
            Message::Part(number, part) => self.on_part(number, &part),
            Message::Cancel(number) if !self.ours => {
                self.forget(number);
                self.flows.close(number);
                Ok(Received::Cancel(number))
            }
            Message::Refused(number, code) if self.ours => {
                self.forget(number);
                self.flows.close(number);
                Ok(Received::Refused(number, code))
            }
            Message::Denied(number, code) => {
                self.forget(number);
                self.discard(number);
                Ok(Received::Denied(number, code))
            }
            _ => Err(Violation),
        }
    }

    fn begin(
        &mut self,
        number: u64,
        prefix: MessageHeader,
        size: u32,
        part: Bytes,
    ) -> Result<Received, Violation> {
        let size = size as usize;
        if size > limits::CALL_BYTES || part.len() > size || self.partial.contains_key(&number) {
            return Err(Violation);
        }
        if part.len() == size {
            return Ok(Received::Complete(prefix, part));
        }
        if self.buffered + size > limits::CALLS_HELD {
            return Ok(Received::BufferFull(number));
        }
        self.buffered += size;
        self.partial.insert(number, PartialMessage { prefix, payload: PartialPayload::new(size) });
        self.on_part(number, &part)
    }

    fn on_part(&mut self, number: u64, part: &[u8]) -> Result<Received, Violation> {
        // Parts of a cancelled or refused message may still be in flight.
        let Some(partial) = self.partial.get_mut(&number) else { return Ok(Received::Nothing) };
        partial.payload.push(part)?;
        if !partial.payload.is_complete() {
            return Ok(Received::Nothing);
        }
        let Some(whole) = self.forget(number) else { return Err(Violation) };
        Ok(Received::Complete(whole.prefix, whole.payload.finish()))
    }

    fn forget(&mut self, number: u64) -> Option<PartialMessage> {
        let partial = self.partial.remove(&number)?;
        self.buffered -= partial.payload.size();
        Some(partial)
    }
}

fn refusal(number: u64, code: CloseCode) -> Outgoing {
    let payload = wire::encode(&(number, code));
    Outgoing::new(number, Sending::First(REFUSED, payload.into()), Bytes::new())
}

impl Invariants for RpcChannel {
    fn check_invariants(&self, check: &Check) {
        self.flows.check_invariants(check);
        let peer = self.peer;
        let buffered: usize =
            check.each(self.partial.values()).map(|message| message.payload.size()).sum();
        assert_eq!(self.buffered, buffered, "the size of partial messages from {peer}");
        assert!(buffered <= limits::CALLS_HELD, "{buffered} bytes from {peer} are partial");

        let mut unfinished = 0;
        for message in check.each(self.waiting.iter()) {
            if let Sending::Continued(size) = message.prefix {
                unfinished += size;
            }
        }
        assert_eq!(self.unfinished, unfinished, "the size of partial messages to {peer}");
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::{functions::frames::limit, ids::FunctionId};

    fn call(number: u64, size: usize) -> (Call, Bytes) {
        let function = FunctionId::zero();
        let (key, span, options) = (None, None, Options::default());
        let call = Call { number, function, left: 1, key, span, options, size: size as u32 };
        (call, vec![number as u8; size].into())
    }

    /// FUN-02: all messages arrive intact, and a small call overtakes a large one.
    #[test]
    fn fun_02_messages_are_interleaved() {
        let peer = PeerId::from_bytes([1; 32]);
        let [mut here, mut there] =
            [true, false].map(|ours| RpcChannel::new(peer, ours, FrameReader::new()));
        let sizes = [(1, 10 * limits::CALL_PART), (2, 0), (3, 100), (4, limits::CALL_PART + 1)];
        for (number, size) in sizes {
            let (call, argument) = call(number, size);
            here.call(call, argument, None);
        }
        let mut order = Vec::new();
        assert_eq!(here.unsent().collect::<Vec<_>>(), [1, 2, 3, 4]);
        while let Some((head, body)) = here.next() {
            here.drained((head.len() + body.len()) as u32, Instant::ZERO);
            let mut bytes = Bytes::from([head.as_slice(), &body].concat());
            let frame = there.reader.read(&mut bytes, limit).expect("a frame").expect("whole");
            match there.on_frame(frame.kind, frame.payload).expect("a valid frame") {
                Received::Complete(MessageHeader::Call(call), argument) => {
                    assert_eq!(argument, vec![call.number as u8; call.size as usize]);
                    order.push(call.number);
                }
                received => assert_eq!(received, Received::Nothing),
            }
        }
        assert_eq!(order, [2, 3, 4, 1]);
        assert_eq!((here.buffered, there.buffered), (0, 0));
    }

    /// Writes all frames that flow control allows, and returns their kinds and total size.
    fn write(rpc: &mut RpcChannel) -> (Vec<u8>, usize) {
        let frames: Vec<_> = core::iter::from_fn(|| rpc.next()).collect();
        let bytes = frames.iter().map(|(head, body)| head.len() + body.len()).sum();
        (frames.iter().map(|(head, _)| head.as_slice()[0]).collect(), bytes)
    }

    #[test]
    fn win_10_small_calls_overtake_bulk_data_without_starving_it() {
        let mut rpc = RpcChannel::new(PeerId::from_bytes([1; 32]), true, FrameReader::new());
        let send = |rpc: &mut RpcChannel, number, size| {
            let (call, argument) = call(number, size);
            rpc.call(call, argument, None);
        };
        (1..=20).for_each(|number| send(&mut rpc, number, 1 << 20));
        let (_, ahead) = write(&mut rpc);
        assert!(ahead < 2 * limits::CALL_PART, "{ahead} bytes are queued on an unmeasured channel");
        send(&mut rpc, 21, 100);
        assert_eq!(write(&mut rpc).0, [CALL]);
        assert!(rpc.unsent().all(|number| number != 21));
        (22..1_000).for_each(|number| send(&mut rpc, number, 1_000));
        write(&mut rpc);
        assert!(rpc.unsent().all(|number| number != 2), "the next large call has started");
    }

    #[test]
    fn fun_03_protocol_violations_are_rejected() {
        let mut rpc = RpcChannel::new(PeerId::from_bytes([1; 32]), false, FrameReader::new());
        let frame = |call: Call, part: &[u8]| [&wire::encode(&call)[..], part].concat().into();
        let (large, _) = call(1, 100);
        assert_eq!(rpc.on_frame(CALL, frame(large, &[0; 10])), Ok(Received::Nothing));
        assert_eq!(
            rpc.on_frame(CALL, frame(large, &[0; 10])),
            Err(Violation),
            "the number is taken"
        );
        assert_eq!(rpc.on_frame(CALL, frame(call(2, 3).0, &[0; 4])), Err(Violation), "too long");
        let part = |number: u64, bytes: usize| {
            [&number.to_be_bytes()[..], &vec![0; bytes]].concat().into()
        };
        assert_eq!(rpc.on_frame(PART, part(1, 91)), Err(Violation), "more than was announced");
        assert_eq!(
            rpc.on_frame(PART, part(9, 1)),
            Ok(Received::Nothing),
            "parts of a cancelled call are ignored"
        );
        let huge = Call { size: limits::CALL_BYTES as u32 + 1, ..call(3, 0).0 };
        assert_eq!(rpc.on_frame(CALL, frame(huge, &[])), Err(Violation));
        let answer = Answer { number: 1, failed: false, size: 0 };
        assert_eq!(
            rpc.on_frame(ANSWER, wire::encode(&answer)),
            Err(Violation),
            "a handler accepts no responses"
        );
        for number in 10.. {
            let whole = Call { size: limits::CALL_BYTES as u32, ..call(number, 0).0 };
            match rpc.on_frame(CALL, frame(whole, &[])) {
                Ok(Received::Nothing) => assert!(rpc.buffered <= limits::CALLS_HELD),
                received => {
                    assert_eq!(received, Ok(Received::BufferFull(number)));
                    break;
                }
            }
        }
    }
}
