//! Converts the results of real writes for the history.

use std::pin::Pin;

use mosaik_collections::{Error, Exchange, Taken, Version, WriteFuture};

use super::{
    history::End,
    operations::{Answer, Entry},
};

/// The future of a pending write.
pub(super) type Writing = Pin<Box<dyn Future<Output = End> + Send>>;

pub(super) fn done<T: Send + 'static>(write: WriteFuture<T>) -> Writing {
    ended(write, |version| (version, Answer::Done))
}

pub(super) fn exchanged<T: Send + 'static>(write: WriteFuture<T, Exchange>) -> Writing {
    ended(write, |exchange| (exchange.version(), Answer::Matched(exchange.matched())))
}

pub(super) fn took<I: Send + 'static, T: Send + 'static>(
    write: WriteFuture<I, Taken<T>>,
    entry: fn(T) -> Entry,
) -> Writing {
    ended(write, move |taken| (taken.version, Answer::Took(taken.item.map(entry))))
}

/// Converts the result of a write to the outcome that the history records.
pub(super) fn ended<T: Send + 'static, R: Send + 'static>(
    write: WriteFuture<T, R>,
    answer: impl FnOnce(R) -> (Version, Answer) + Send + 'static,
) -> Writing {
    Box::pin(async move {
        match write.await.map(answer) {
            Ok((version, answer)) => End::At(version.0.0, Some(answer)),
            Err(Error::Offline(_) | Error::Refused(..) | Error::TooLarge(..)) => End::Never,
            Err(Error::OutOfRange(_) | Error::Full(..)) => End::Somewhere(Some(Answer::Nowhere)),
            Err(Error::Unheard(Some(version))) => End::At(version.0.0, None),
            Err(Error::Unheard(None)) => End::Somewhere(None),
            Err(_) => End::Open,
        }
    })
}
