//! A line: the channel on which one node calls another, for all functions and calls of the two.
//!
//! Messages are cut into parts that take turns, so a large one holds no small one up.

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};

use bytes::{Bytes, BytesMut};

use super::{
    flow::{Flows, Next},
    frames::{
        self, ANSWER, Answer, CALL, CANCEL, Call, FLOW, GRANT, Message, NUMBER, OPTIONS, Options,
        PART, REFUSED, SPAN, STREAM, Streamed, Violation,
    },
    outgoing::{Outgoing, Sending},
};
use crate::{
    ids::PeerId,
    limits,
    time::Instant,
    trace::SpanContext,
    wire::{self, CloseCode, FrameReader, Head, header},
};

/// A line, from either end.
#[derive(Debug)]
pub(super) struct Line {
    pub(super) peer: PeerId,
    /// True if we call on it, false if we are called.
    pub(super) ours: bool,
    pub(super) reader: FrameReader,
    /// The end of the last call on a line of ours. `None` until there was one: then a timer looks at it.
    pub(super) used: Option<Instant>,
    waiting: VecDeque<Outgoing>,
    /// Messages of several parts that start once the receiver has room for them (FUN-03).
    deferred: VecDeque<Outgoing>,
    /// The total size of the messages that are partly sent.
    unfinished: usize,
    /// Bytes written and not yet taken by the transport.
    debt: u64,
    coming: BTreeMap<u64, Coming>,
    /// Bytes of messages that are not complete.
    held: usize,
    flows: Flows,
    /// The span of the call that comes next, with its number.
    span: Option<(u64, SpanContext)>,
}

/// A message of which a part has come.
#[derive(Debug)]
struct Coming {
    front: Front,
    bytes: BytesMut,
    size: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Front {
    Call(Call),
    Stream(Streamed),
    Answer(Answer),
}

/// What a frame completed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Heard {
    Whole(Front, Bytes),
    Cancel(u64),
    Refused(u64, CloseCode),
    /// There is no room for this call.
    TooMuch(u64),
    /// Bytes of a stream; none at its end.
    Flow(u64, Bytes),
    /// Bytes that may be sent on a stream in all.
    Grant(u64, u64),
    Nothing,
}

impl Line {
    pub(super) fn new(peer: PeerId, ours: bool, reader: FrameReader) -> Self {
        Self {
            peer,
            ours,
            reader,
            used: None,
            waiting: VecDeque::new(),
            deferred: VecDeque::new(),
            unfinished: 0,
            debt: 0,
            coming: BTreeMap::new(),
            held: 0,
            flows: Flows::default(),
            span: None,
        }
    }

    pub(super) fn call(&mut self, call: Call, argument: Bytes) {
        self.put_call(&call, CALL, wire::encode(&call), argument);
    }

    /// Calls with streams. The handler may send up to the window; we may send when it says so.
    pub(super) fn stream(&mut self, streamed: Streamed, argument: Bytes) {
        let number = streamed.call.number;
        self.flows.open(number, 0, streamed.window);
        self.put_call(&streamed.call, STREAM, wire::encode(&streamed), argument);
    }

    fn put_call(&mut self, call: &Call, kind: u8, front: Bytes, argument: Bytes) {
        self.put_span(call);
        if call.options == Options::default() {
            self.put(call.number, kind, front.into(), argument);
        } else {
            let front = [wire::encode(&(call.options, kind)), front].concat();
            self.put(call.number, OPTIONS, front, argument);
        }
    }

    /// Takes a call with streams, and tells the caller so with the bytes that it may send.
    pub(super) fn take_stream(&mut self, streamed: &Streamed) {
        let number = streamed.call.number;
        let granted = if streamed.form.fed { limits::FLOW_WINDOW } else { 0 };
        self.flows.open(number, streamed.window, granted);
        self.grant(number, granted);
    }

    /// True if one more caller may send a stream here.
    pub(super) fn has_room_for_flow(&self) -> bool {
        let flows = (self.flows.fed() + 1) * limits::FLOW_WINDOW as usize;
        self.held + flows <= limits::CALLS_HELD
    }

    /// Sends bytes of a stream, as far as the other end allows; none say that the argument is complete.
    pub(super) fn flow(&mut self, number: u64, bytes: Bytes) {
        if self.flows.put(number, bytes) {
            self.queue_flow(number);
        }
    }

    /// Notes bytes of a stream that the application took.
    pub(super) fn taken(&mut self, number: u64, bytes: u64) {
        if let Some(granted) = self.flows.take(number, bytes) {
            self.grant(number, granted);
        }
    }

    fn grant(&mut self, number: u64, granted: u64) {
        self.put(number, GRANT, wire::encode(&(number, granted)).into(), Bytes::new());
    }

    fn queue_flow(&mut self, number: u64) {
        let turn = Outgoing { number, front: Sending::Flow, rest: Bytes::new() };
        self.waiting.push_back(turn);
    }

    pub(super) fn answer(&mut self, answer: Answer, value: Bytes) {
        self.put_last(answer.number, ANSWER, wire::encode(&answer).into(), value);
    }

    pub(super) fn refuse(&mut self, number: u64, code: CloseCode) {
        self.put_last(number, REFUSED, wire::encode(&(number, code)).into(), Bytes::new());
    }

    /// Tells the handler that nobody waits any more. True if the call never left this node.
    pub(super) fn cancel(&mut self, number: u64) -> bool {
        self.flows.close(number);
        let mut unheard = false;
        for queue in [&mut self.waiting, &mut self.deferred] {
            queue.retain(|message| {
                if message.number != number {
                    return true;
                }
                unheard |= message.is_unsent(number);
                if let Sending::Further(size) = message.front {
                    self.unfinished -= size;
                }
                false
            });
        }
        if !unheard {
            self.put(number, CANCEL, wire::encode(&number).into(), Bytes::new());
        }
        unheard
    }

    /// TRC-03: sends the span of a call right ahead of it.
    fn put_span(&mut self, call: &Call) {
        if let Some(span) = call.span {
            self.put(call.number, SPAN, wire::encode(&(call.number, span)).into(), Bytes::new());
        }
    }

    fn take_span(&mut self, number: u64) -> Option<SpanContext> {
        self.span.take().filter(|(of, _)| *of == number).map(|(_, span)| span)
    }

    fn put(&mut self, number: u64, kind: u8, front: Vec<u8>, rest: Bytes) {
        self.waiting.push_back(Outgoing { number, front: Sending::First(kind, front), rest });
    }

    /// Sends what ends a call, behind the stream of its answer.
    fn put_last(&mut self, number: u64, kind: u8, front: Vec<u8>, rest: Bytes) {
        let last = Outgoing { number, front: Sending::First(kind, front), rest };
        self.waiting.extend(self.flows.put_last(number, last));
    }

    /// The next frame, if there is room for it.
    pub(super) fn next(&mut self) -> Option<(Head, Bytes)> {
        loop {
            if self.debt >= limits::CHANNEL_DEBT / 2 {
                return None;
            }
            let mut message = self.next_message()?;
            let number = message.number;
            if matches!(message.front, Sending::Flow) {
                let (next, again) = self.flows.next(number);
                if again {
                    self.queue_flow(number);
                }
                match next {
                    Next::Part(part) => return Some(self.send(FLOW, number, part)),
                    Next::Last(last) => self.waiting.push_front(last),
                    Next::Nothing => {}
                }
                continue;
            }
            let size = if let Sending::Further(size) = message.front {
                size
            } else {
                self.unfinished += message.rest.len();
                message.rest.len()
            };
            let part = message.rest.split_to(message.rest.len().min(limits::CALL_PART));
            let front = core::mem::replace(&mut message.front, Sending::Further(size));
            if message.rest.is_empty() {
                self.unfinished -= size;
            } else {
                // The others go first.
                self.waiting.push_back(message);
            }
            let Sending::First(kind, mut front) = front else {
                return Some(self.send(PART, number, part));
            };
            front.extend_from_slice(&part);
            let head = Head::new().with(&header(kind, front.len() as u32));
            self.debt += (head.len() + front.len()) as u64;
            return Some((head, Bytes::from(front)));
        }
    }

    /// The message whose turn it is. The limit is half of the receiver's, which hears of cancelled messages late.
    fn next_message(&mut self) -> Option<Outgoing> {
        let room = limits::CALLS_HELD / 2 - self.unfinished.min(limits::CALLS_HELD / 2);
        loop {
            if self.deferred.front().is_some_and(|message| message.rest.len() <= room) {
                return self.deferred.pop_front();
            }
            let message = self.waiting.pop_front()?;
            let size = message.rest.len();
            let starts = size > limits::CALL_PART && matches!(message.front, Sending::First(..));
            if !starts || size <= room && self.deferred.is_empty() {
                return Some(message);
            }
            self.deferred.push_back(message);
        }
    }

    /// True if everything was written, and one more frame would be written at once.
    pub(super) fn is_flushed(&self) -> bool {
        let queued = !(self.waiting.is_empty() && self.deferred.is_empty());
        !queued && self.flows.is_empty() && self.debt < limits::CHANNEL_DEBT / 2
    }

    fn send(&mut self, kind: u8, number: u64, part: Bytes) -> (Head, Bytes) {
        let head = Head::new().with(&header(kind, (NUMBER + part.len()) as u32));
        let head = head.with(&number.to_be_bytes());
        self.debt += (head.len() + part.len()) as u64;
        (head, part)
    }

    /// The messages of which nothing was sent.
    pub(super) fn unsent(&self) -> impl Iterator<Item = u64> + '_ {
        let queued = self.waiting.iter().chain(&self.deferred);
        queued.filter(|message| message.is_unsent(message.number)).map(|message| message.number)
    }

    pub(super) fn drained(&mut self, bytes: u32) {
        self.debt = self.debt.saturating_sub(u64::from(bytes));
    }

    /// Reads a frame of the other end.
    pub(super) fn hear(&mut self, kind: u8, payload: Bytes) -> Result<Heard, Violation> {
        let message = Message::read(kind, payload).map_err(|_| Violation)?;
        match message {
            Message::Span(number, span) if !self.ours => {
                self.span = Some((number, span));
                Ok(Heard::Nothing)
            }
            Message::Call(mut call, part) if !self.ours => {
                call.span = self.take_span(call.number);
                self.begin(call.number, Front::Call(call), call.size, part)
            }
            Message::Stream(mut streamed, part) if !self.ours => {
                let Call { number, size, .. } = streamed.call;
                streamed.call.span = self.take_span(number);
                self.begin(number, Front::Stream(streamed), size, part)
            }
            Message::Flow(number, bytes) => Ok(match self.flows.come(number, bytes.len())? {
                true => Heard::Flow(number, bytes),
                false => Heard::Nothing,
            }),
            Message::Grant(number, bytes) => {
                if self.flows.allow(number, bytes) {
                    self.queue_flow(number);
                }
                Ok(Heard::Grant(number, bytes))
            }
            Message::Answer(answer, part) if self.ours => {
                self.flows.close(answer.number);
                self.begin(answer.number, Front::Answer(answer), answer.size, part)
            }
            Message::Part(number, part) => self.go_on(number, &part),
            Message::Cancel(number) if !self.ours => {
                self.forget(number);
                self.flows.close(number);
                Ok(Heard::Cancel(number))
            }
            Message::Refused(number, code) if self.ours => {
                self.forget(number);
                self.flows.close(number);
                Ok(Heard::Refused(number, code))
            }
            _ => Err(Violation),
        }
    }

    fn begin(
        &mut self,
        number: u64,
        front: Front,
        size: u32,
        part: Bytes,
    ) -> Result<Heard, Violation> {
        let size = size as usize;
        if size > limits::CALL_BYTES || part.len() > size || self.coming.contains_key(&number) {
            return Err(Violation);
        }
        if part.len() == size {
            return Ok(Heard::Whole(front, part));
        }
        if self.held + size > limits::CALLS_HELD {
            return Ok(Heard::TooMuch(number));
        }
        self.held += size;
        // Memory grows with what came, never by what was announced.
        self.coming.insert(number, Coming { front, bytes: part.into(), size });
        Ok(Heard::Nothing)
    }

    fn go_on(&mut self, number: u64, part: &[u8]) -> Result<Heard, Violation> {
        // Parts of what was cancelled or refused may still be under way.
        let Some(coming) = self.coming.get_mut(&number) else { return Ok(Heard::Nothing) };
        if coming.bytes.len() + part.len() > coming.size {
            return Err(Violation);
        }
        coming.bytes.extend_from_slice(part);
        if coming.bytes.len() < coming.size {
            return Ok(Heard::Nothing);
        }
        let Some(whole) = self.forget(number) else { return Err(Violation) };
        Ok(Heard::Whole(whole.front, whole.bytes.freeze()))
    }

    fn forget(&mut self, number: u64) -> Option<Coming> {
        let coming = self.coming.remove(&number)?;
        self.held -= coming.size;
        Some(coming)
    }
}

/// The longest payload of a frame that comes on a line.
pub(super) const fn limit(kind: u8) -> Option<u32> {
    frames::limit(kind)
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::ids::FunctionId;

    fn call(number: u64, size: usize) -> (Call, Bytes) {
        let function = FunctionId::zero();
        let (key, span, options) = (None, None, Options::default());
        let call = Call { number, function, left: 1, key, span, options, size: size as u32 };
        (call, vec![number as u8; size].into())
    }

    /// Everything that a line sends arrives whole at its other end. FUN-02: a small call overtakes a large one.
    #[test]
    fn fun_02_messages_take_turns() {
        let peer = PeerId::from_bytes([1; 32]);
        let [mut here, mut there] =
            [true, false].map(|ours| Line::new(peer, ours, FrameReader::new()));
        let sizes = [(1, 10 * limits::CALL_PART), (2, 0), (3, 100), (4, limits::CALL_PART + 1)];
        for (number, size) in sizes {
            let (call, argument) = call(number, size);
            here.call(call, argument);
        }
        let mut order = Vec::new();
        assert_eq!(here.unsent().collect::<Vec<_>>(), [1, 2, 3, 4]);
        while let Some((head, body)) = here.next() {
            here.drained((head.len() + body.len()) as u32);
            let mut bytes = Bytes::from([head.as_slice(), &body].concat());
            let frame = there.reader.read(&mut bytes, limit).expect("a frame").expect("whole");
            match there.hear(frame.kind, frame.payload).expect("by the rules") {
                Heard::Whole(Front::Call(call), argument) => {
                    assert_eq!(argument, vec![call.number as u8; call.size as usize]);
                    order.push(call.number);
                }
                heard => assert_eq!(heard, Heard::Nothing),
            }
        }
        assert_eq!(order, [2, 3, 4, 1]);
        assert_eq!((here.held, there.held), (0, 0));
    }

    #[test]
    fn fun_03_what_breaks_the_rules_is_refused() {
        let mut line = Line::new(PeerId::from_bytes([1; 32]), false, FrameReader::new());
        let frame = |call: Call, part: &[u8]| [&wire::encode(&call)[..], part].concat().into();
        let (large, _) = call(1, 100);
        assert_eq!(line.hear(CALL, frame(large, &[0; 10])), Ok(Heard::Nothing));
        assert_eq!(line.hear(CALL, frame(large, &[0; 10])), Err(Violation), "the number is taken");
        assert_eq!(line.hear(CALL, frame(call(2, 3).0, &[0; 4])), Err(Violation), "too long");
        let part = |number: u64, bytes: usize| {
            [&number.to_be_bytes()[..], &vec![0; bytes]].concat().into()
        };
        assert_eq!(line.hear(PART, part(1, 91)), Err(Violation), "more than was announced");
        assert_eq!(line.hear(PART, part(9, 1)), Ok(Heard::Nothing), "of a call that was given up");
        let huge = Call { size: limits::CALL_BYTES as u32 + 1, ..call(3, 0).0 };
        assert_eq!(line.hear(CALL, frame(huge, &[])), Err(Violation));
        let answer = Answer { number: 1, failed: false, size: 0 };
        assert_eq!(line.hear(ANSWER, wire::encode(&answer)), Err(Violation), "we did not ask");
        for number in 10.. {
            let whole = Call { size: limits::CALL_BYTES as u32, ..call(number, 0).0 };
            match line.hear(CALL, frame(whole, &[])) {
                Ok(Heard::Nothing) => assert!(line.held <= limits::CALLS_HELD),
                heard => {
                    assert_eq!(heard, Ok(Heard::TooMuch(number)));
                    break;
                }
            }
        }
    }
}
