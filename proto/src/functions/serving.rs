//! The handler's side: who may call, what runs, and who gets the answer.

use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

use bytes::Bytes;

use super::{
    Demands, Flow, Form, Report, Returned,
    context::{Cx, Way},
    frames::{Answer, Call, Streamed},
    kept::{Kept, Key, Known},
};
use crate::{
    ids::{ChannelId, FunctionId, InvocationId, PeerId},
    limits,
    wire::CloseCode,
};

/// The functions that this node serves, and the calls that run.
#[derive(Debug)]
pub(super) struct Serving {
    served: BTreeMap<FunctionId, Served>,
    running: BTreeMap<InvocationId, Running>,
    /// What runs for each call that waits, by its line and number.
    waiting: BTreeMap<(ChannelId, u64), InvocationId>,
    /// The number of calls that wait on each line.
    counts: BTreeMap<ChannelId, usize>,
    kept: Kept,
    last: u64,
}

#[derive(Debug)]
struct Served {
    form: Form,
    demands: Demands,
    max_concurrent: usize,
    running: usize,
}

/// A function that runs.
#[derive(Debug)]
struct Running {
    function: FunctionId,
    key: Option<Key>,
    /// The calls that wait for it: more than one if a call with a key came again.
    waiting: Vec<(ChannelId, u64)>,
}

impl Serving {
    pub(super) fn new() -> Self {
        Self {
            served: BTreeMap::new(),
            running: BTreeMap::new(),
            waiting: BTreeMap::new(),
            counts: BTreeMap::new(),
            kept: Kept::default(),
            last: 0,
        }
    }

    pub(super) fn serve(
        &mut self,
        function: FunctionId,
        form: Form,
        (demands, max_concurrent): (Demands, usize),
    ) {
        self.served.insert(function, Served { form, demands, max_concurrent, running: 0 });
    }

    /// Gives calls of a function back that is served no more: their callers go elsewhere.
    pub(super) fn withdraw(&mut self, function: &FunctionId, cx: &mut Cx<'_>) {
        self.served.remove(function);
        let running = self.running.iter().filter(|(_, running)| running.function == *function);
        for id in running.map(|(id, _)| *id).collect::<Vec<_>>() {
            cx.report(Report::Abandoned(id));
            self.answer(id, Err(CloseCode::FUNCTION_STOPPED), cx);
        }
    }

    /// FUN-03: takes a call, or says why not.
    pub(super) fn call(
        &mut self,
        (channel, peer): (ChannelId, PeerId),
        (call, streamed): (Call, Option<Streamed>),
        argument: Bytes,
        cx: &mut Cx<'_>,
    ) {
        let of = (Way::Served, call.function, peer);
        if let Err(code) = self.begin((channel, peer), (call, streamed), argument, cx) {
            cx.refused(of, code);
            // TKT-10: who is not in the zone does not learn that the function exists.
            let ours = cx.env.catalog.local();
            let hides = ours.is_some_and(|ours| ours.entry().hides_function(&call.function));
            let code = if hides { CloseCode::FUNCTION_NOT_FOUND } else { code };
            refuse(channel, call.number, code, cx);
        } else {
            cx.shared.refusals.forget(&of);
        }
    }

    pub(super) fn serves(&self, function: &FunctionId) -> bool {
        self.served.contains_key(function)
    }

    fn begin(
        &mut self,
        (channel, peer): (ChannelId, PeerId),
        (call, streamed): (Call, Option<Streamed>),
        argument: Bytes,
        cx: &mut Cx<'_>,
    ) -> Result<(), CloseCode> {
        let entry = cx.env.catalog.get(&peer).ok_or(CloseCode::UNKNOWN_PEER)?;
        // An answer that was a stream cannot be given again.
        let key = call.key.filter(|_| streamed.is_none()).map(|key| (peer, call.function, key));
        match key.and_then(|key| self.kept.get(&key)) {
            Some(Known::Ran(outcome)) => {
                reply(channel, call.number, outcome, cx);
                return Ok(());
            }
            Some(Known::Runs(id)) => {
                if let Some(running) = self.running.get_mut(&id) {
                    running.waiting.push((channel, call.number));
                    self.wait((channel, call.number), id);
                    return Ok(());
                }
            }
            None => {}
        }
        let served = self.served.get_mut(&call.function).ok_or(CloseCode::FUNCTION_NOT_FOUND)?;
        cx.judge(&served.demands, entry)?;
        if served.form != streamed.map_or(Form::PLAIN, |streamed| streamed.form) {
            return Err(CloseCode::FUNCTION_OTHER_FORM);
        }
        if served.running >= served.max_concurrent {
            return Err(CloseCode::FUNCTION_NO_CAPACITY);
        }
        if self.counts.get(&channel).is_some_and(|count| *count >= limits::CALLS_PER_PEER) {
            return Err(CloseCode::BUSY);
        }
        if let (Some(streamed), Some(line)) = (streamed, cx.shared.lines.get_mut(&channel)) {
            if streamed.form.fed && !line.has_room_for_flow() {
                return Err(CloseCode::BUSY);
            }
            line.take_stream(&streamed);
            cx.flush(channel);
        }
        served.running += 1;
        self.last += 1;
        let id = InvocationId(self.last);
        if let Some(key) = key {
            self.kept.runs(key, id);
        }
        let waiting = alloc::vec![(channel, call.number)];
        self.running.insert(id, Running { function: call.function, key, waiting });
        self.wait((channel, call.number), id);
        cx.report(Report::Invoke {
            invocation: id,
            function: call.function,
            peer: entry.clone(),
            argument,
            left: Duration::from_millis(call.left.into()),
            span: call.span,
        });
        if let Some(streamed) = streamed {
            cx.report(Report::Room(Flow::Invocation(id), streamed.window));
        }
        Ok(())
    }

    /// The line and the number of a call with streams.
    pub(super) fn end_of(&self, flow: Flow) -> Option<(ChannelId, u64)> {
        let Flow::Invocation(id) = flow else { return None };
        self.running.get(&id)?.waiting.first().copied()
    }

    /// What runs for a call with streams.
    pub(super) fn flow_of(&self, call: (ChannelId, u64)) -> Option<Flow> {
        self.waiting.get(&call).copied().map(Flow::Invocation)
    }

    /// Sends what a function returned to whom it concerns.
    pub(super) fn answer(
        &mut self,
        id: InvocationId,
        outcome: Result<Returned, CloseCode>,
        cx: &mut Cx<'_>,
    ) {
        let Some(running) = self.stop(id) else { return };
        if let Some(key) = running.key {
            self.kept.ran(key, outcome.clone());
        }
        for (channel, number) in running.waiting {
            reply(channel, number, outcome.clone(), cx);
        }
    }

    fn stop(&mut self, id: InvocationId) -> Option<Running> {
        let running = self.running.remove(&id)?;
        for call in &running.waiting {
            self.leave(*call);
        }
        if let Some(served) = self.served.get_mut(&running.function) {
            served.running = served.running.saturating_sub(1);
        }
        Some(running)
    }

    fn wait(&mut self, call: (ChannelId, u64), id: InvocationId) {
        if self.waiting.insert(call, id).is_none() {
            *self.counts.entry(call.0).or_insert(0) += 1;
        }
    }

    /// Forgets a call that waits. Returns what runs for it.
    fn leave(&mut self, call: (ChannelId, u64)) -> Option<InvocationId> {
        let id = self.waiting.remove(&call)?;
        if let Some(count) = self.counts.get_mut(&call.0) {
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&call.0);
            }
        }
        Some(id)
    }

    /// Notes that nobody waits for a call any more.
    pub(super) fn cancel(&mut self, call: (ChannelId, u64), cx: &mut Cx<'_>) {
        let Some(id) = self.leave(call) else { return };
        let Some(running) = self.running.get_mut(&id) else { return };
        running.waiting.retain(|other| *other != call);
        // A call with a key runs to its end: it may come again, and must find its answer.
        if running.waiting.is_empty() && running.key.is_none() && self.stop(id).is_some() {
            cx.report(Report::Abandoned(id));
        }
    }

    /// Notes that nobody waits on a line any more.
    pub(super) fn cancel_all(&mut self, channel: ChannelId, cx: &mut Cx<'_>) {
        let all = self.waiting.range((channel, 0)..=(channel, u64::MAX));
        for call in all.map(|(call, _)| *call).collect::<Vec<_>>() {
            self.cancel(call, cx);
        }
    }

    /// Gives everything back, because the node ends.
    pub(super) fn shut(&mut self, cx: &mut Cx<'_>) {
        for function in self.served.keys().copied().collect::<Vec<_>>() {
            self.withdraw(&function, cx);
        }
    }
}

fn reply(channel: ChannelId, number: u64, outcome: Result<Returned, CloseCode>, cx: &mut Cx<'_>) {
    let (value, failed) = match outcome {
        Ok(Returned::Ok(value)) => (value, false),
        Ok(Returned::Err(value)) => (value, true),
        Err(code) => return refuse(channel, number, code, cx),
    };
    if let Some(line) = cx.shared.lines.get_mut(&channel) {
        line.answer(Answer { number, failed, size: value.len() as u32 }, value);
    }
    cx.flush(channel);
}

fn refuse(channel: ChannelId, number: u64, code: CloseCode, cx: &mut Cx<'_>) {
    if let Some(line) = cx.shared.lines.get_mut(&channel) {
        line.refuse(number, code);
    }
    cx.flush(channel);
}
