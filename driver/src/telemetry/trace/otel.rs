//! Creates spans with OpenTelemetry, using the current context and the global tracer provider.

use std::{
    fmt,
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use futures_util::future::Either;
use mosaik_proto::{
    Digest, PeerId, Short,
    trace::{SpanContext, SpanTable, Spans},
};
use opentelemetry::{
    Context, ContextGuard, KeyValue,
    context::FutureExt as _,
    global,
    trace::{self as api, SpanKind, Status, TraceContextExt as _, Tracer as _},
};

use super::Operation;
use crate::sync::watch::lock;

/// The tracing state of one stream, function or group, shared by its handles and the event loop.
#[derive(Debug)]
pub(crate) struct Tracer {
    node: PeerId,
    subject: Digest,
    /// The sequence number of this node's next item or command.
    next: AtomicU64,
    /// Span contexts that the event loop has not collected yet, at most one per queued item or
    /// command.
    outgoing: Mutex<Spans>,
    incoming: Mutex<SpanTable>,
    /// False while `incoming` is empty, so that untraced items do not take its lock.
    has_incoming: AtomicBool,
}

impl Tracer {
    pub(crate) fn new(node: PeerId, subject: Digest) -> Self {
        let (next, outgoing, incoming, has_incoming) = Default::default();
        Self { node, subject, next, outgoing, incoming, has_incoming }
    }

    /// Attaches the current span to the next item or command. Must be called once for each, under
    /// the lock that orders them.
    #[inline]
    pub(crate) fn accepted(&self) {
        let number = self.next.load(Ordering::Relaxed);
        self.next.store(number + 1, Ordering::Relaxed);
        if let Some(span) = Context::map_current(sampled) {
            lock(&self.outgoing).push((number, span));
        }
    }

    /// Removes and returns the span contexts of queued items or commands, for sending to peers.
    pub(crate) fn outgoing(&self) -> Option<Spans> {
        Some(std::mem::take(&mut *lock(&self.outgoing))).filter(|spans| !spans.is_empty())
    }

    /// Stores received span contexts until their items are delivered or their commands applied.
    pub(crate) fn arrived(&self, sequence: u64, spans: Spans) {
        let mut incoming = lock(&self.incoming);
        incoming.keep(sequence, spans);
        self.has_incoming.store(true, Ordering::Release);
    }

    /// Starts a child of the current span, if that span is sampled.
    pub(crate) fn begin(&self, operation: Operation) -> Span {
        let parent = Context::map_current(|current| sampled(current).map(|_| current.clone()));
        parent.map_or_else(Span::default, |parent| self.start(operation, &parent))
    }

    /// Starts a child of a span on another node.
    pub(crate) fn follow(&self, operation: Operation, parent: Option<SpanContext>) -> Span {
        let Some(SpanContext { trace, span }) = parent else { return Span::default() };
        let (trace, span) = (api::TraceId::from_bytes(trace), api::SpanId::from_bytes(span));
        let parent = api::SpanContext::new(
            trace,
            span,
            api::TraceFlags::SAMPLED,
            true,
            api::TraceState::NONE,
        );
        self.start(operation, &Context::new().with_remote_span_context(parent))
    }

    /// Starts a child of the span that was received for an item or command, if there is one.
    #[inline]
    pub(crate) fn resume(&self, operation: Operation, sequence: u64, number: u64) -> Span {
        if !self.has_incoming.load(Ordering::Acquire) {
            return Span::default();
        }
        let mut incoming = lock(&self.incoming);
        let parent = incoming.take(sequence, number);
        self.has_incoming.store(!incoming.is_empty(), Ordering::Release);
        drop(incoming);
        let span = self.follow(operation, parent);
        if let Some(context) = &span.0 {
            context.span().set_attribute(KeyValue::new("mosaik.number", number.cast_signed()));
        }
        span
    }

    fn start(&self, operation: Operation, parent: &Context) -> Span {
        let (name, kind, subject) = match operation {
            Operation::Receive => ("mosaik.receive", SpanKind::Consumer, "mosaik.stream"),
            Operation::Process => ("mosaik.process", SpanKind::Consumer, "mosaik.stream"),
            Operation::Call => ("mosaik.call", SpanKind::Client, "mosaik.function"),
            Operation::Serve => ("mosaik.serve", SpanKind::Server, "mosaik.function"),
            Operation::Execute => ("mosaik.execute", SpanKind::Producer, "mosaik.group"),
            Operation::Apply => ("mosaik.apply", SpanKind::Consumer, "mosaik.group"),
        };
        let attributes = [
            KeyValue::new("mosaik.node", self.node.to_string()),
            KeyValue::new(subject, Short(self.subject).to_string()),
        ];
        let tracer = global::tracer("mosaik");
        let builder = tracer.span_builder(name).with_kind(kind).with_attributes(attributes);
        Span(Some(Box::new(parent.with_span(builder.start_with_context(&tracer, parent)))))
    }
}

/// Returns the span context if the span is sampled. Unsampled spans are not sent to peers.
fn sampled(context: &Context) -> Option<SpanContext> {
    let span = context.span();
    let span = span.span_context();
    (span.is_sampled() && span.is_valid())
        .then(|| SpanContext { trace: span.trace_id().to_bytes(), span: span.span_id().to_bytes() })
}

/// A span created by mosaik, or an empty value if the operation is not traced. The span ends at the
/// latest when its last context is dropped.
#[derive(Debug, Default)]
pub(crate) struct Span(Option<Box<Context>>);

// A context is never changed, and its span has a lock. Handles stay unwind safe with this feature.
impl std::panic::UnwindSafe for Span {}
impl std::panic::RefUnwindSafe for Span {}

/// Keeps a span alive and current on this thread.
#[derive(Default)]
pub(crate) struct Entered {
    _guard: Option<ContextGuard>,
}

impl Span {
    /// Returns the trace id and span id to send to peers.
    pub(crate) fn id(&self) -> Option<SpanContext> {
        sampled(self.0.as_ref()?)
    }

    /// Returns the OpenTelemetry context for the application. It is empty if there is no span.
    pub(crate) fn context(&self) -> Context {
        self.0.as_deref().cloned().unwrap_or_default()
    }

    /// Makes this the current span.
    #[inline]
    pub(crate) fn enter(&self) -> Entered {
        Entered { _guard: self.0.as_deref().cloned().map(Context::attach) }
    }

    /// Makes this the current span whenever a future is polled.
    pub(crate) fn around<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        match self.0 {
            Some(_) => Either::Left(future.with_context(self.context())),
            None => Either::Right(future),
        }
    }

    /// Ends the span, with an error status if `error` is given.
    #[inline]
    pub(crate) fn end(&self, error: Option<&dyn fmt::Debug>) {
        let Some(context) = &self.0 else { return };
        if let Some(error) = error {
            context.span().set_status(Status::error(format!("{error:?}")));
        }
        context.span().end();
    }
}
