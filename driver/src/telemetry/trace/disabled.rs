//! No-op versions of the types in `otel.rs`, for builds without the `otel` feature.

use std::fmt;

use mosaik_proto::{
    Digest, PeerId,
    trace::{SpanContext, Spans},
};

use super::Operation;

#[derive(Debug)]
pub(crate) struct Tracer {}

impl Tracer {
    pub(crate) const fn new(_: PeerId, _: Digest) -> Self {
        Self {}
    }

    #[inline]
    pub(crate) const fn accepted(&self) {}

    #[inline]
    pub(crate) const fn outgoing(&self) -> Option<Spans> {
        None
    }

    pub(crate) fn arrived(&self, _: u64, _: Spans) {}

    #[inline]
    pub(crate) const fn begin(&self, _: Operation) -> Span {
        Span {}
    }

    #[inline]
    pub(crate) const fn follow(&self, _: Operation, _: Option<SpanContext>) -> Span {
        Span {}
    }

    #[inline]
    pub(crate) const fn resume(&self, _: Operation, _: u64, _: u64) -> Span {
        Span {}
    }
}

#[derive(Debug, Default)]
pub(crate) struct Span {}

#[derive(Default)]
pub(crate) struct Entered {}

impl Span {
    #[inline]
    pub(crate) const fn id(&self) -> Option<SpanContext> {
        None
    }

    #[inline]
    pub(crate) const fn enter(&self) -> Entered {
        Entered {}
    }

    pub(crate) const fn around<F>(&self, future: F) -> F {
        future
    }

    #[inline]
    pub(crate) const fn end(&self, _: Option<&dyn fmt::Debug>) {}
}
