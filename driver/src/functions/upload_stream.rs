//! The request stream that a handler reads during an upload (a client-streaming call).

use std::{
    future::poll_fn,
    marker::PhantomData,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures_util::{Stream, future::AbortHandle, stream};

use super::byte_pipe::{ReadError, Reader};
use crate::datum::Datum;

/// The items of one upload. The stream ends only if the caller has sent all of them.
///
/// # Aborted uploads
///
/// An upload is aborted if the caller cancels it or is lost, an item cannot be decoded, or the function returns before the
/// last item. The function is then stopped at its next `await`.
///
/// A reader outside the function, such as a spawned task, should use [`recv`](Self::recv) or [`results`](Self::results),
/// which return [`UploadError`].
///
/// # Panics
///
/// The [`Stream`] implementation cannot yield an error, and must not report a partial upload as complete. If it is polled
/// outside the function after an abort, it unwinds the polling task with the [`UploadError`] as the payload. With
/// `panic = "abort"` it stays pending instead.
#[derive(derive_more::Debug)]
#[debug("Requests {{ .. }}")]
pub struct Requests<Req> {
    reader: Reader,
    /// Cancels the handler's function when the upload fails.
    abort: AbortHandle,
    /// The first error, which all later reads repeat.
    error: Option<UploadError>,
    types: PhantomData<fn() -> Req>,
}

/// Why an upload is incomplete.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UploadError {
    /// The call ended before the last item.
    #[error("the upload is incomplete: the call ended before its last item")]
    Aborted,
    /// An item is not of the function's request type.
    #[error("the upload is incomplete: an item cannot be decoded: {0}")]
    Decode(String),
}

impl<Req: Datum> Requests<Req> {
    pub(super) const fn new(reader: Reader, abort: AbortHandle) -> Self {
        Self { reader, abort, error: None, types: PhantomData }
    }

    /// Receives the next item, or `None` once the upload is complete. Cancel safe.
    ///
    /// # Errors
    /// [`UploadError`] if the upload was aborted. The items before it are only a part of the upload.
    pub async fn recv(&mut self) -> Result<Option<Req>, UploadError> {
        poll_fn(|cx| self.poll_recv(cx)).await
    }

    /// Converts this into a stream whose last item is an error if the upload was aborted.
    pub fn results(self) -> impl Stream<Item = Result<Req, UploadError>> + Send + Unpin {
        let mut open = Some(self);
        stream::poll_fn(move |cx| {
            let Some(requests) = &mut open else { return Poll::Ready(None) };
            let next = ready!(requests.poll_recv(cx)).transpose();
            open.take_if(|_| !matches!(next, Some(Ok(_))));
            Poll::Ready(next)
        })
    }

    fn poll_recv(&mut self, cx: &Context<'_>) -> Poll<Result<Option<Req>, UploadError>> {
        if let Some(error) = &self.error {
            return Poll::Ready(Err(error.clone()));
        }
        let error = match ready!(self.reader.poll(cx)) {
            None => return Poll::Ready(Ok(None)),
            Some(Ok(bytes)) => match Req::decode(&bytes) {
                Ok(request) => return Poll::Ready(Ok(Some(request))),
                Err(error) => UploadError::Decode(error.to_string()),
            },
            Some(Err(ReadError::Aborted)) => UploadError::Aborted,
            Some(Err(error)) => UploadError::Decode(error.to_string()),
        };
        tracing::info!("{error}");
        self.abort.abort();
        Poll::Ready(Err(self.error.insert(error).clone()))
    }
}

impl<Req> Requests<Req> {
    /// Waits for the start of the next item, and returns its encoded size, or zero if none follows.
    #[doc(hidden)]
    pub fn next_size(&mut self) -> impl Future<Output = usize> + Send {
        poll_fn(|cx| self.reader.poll_size(cx))
    }
}

impl<Req: Datum> Stream for Requests<Req> {
    type Item = Req;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Req>> {
        let error = match ready!(self.poll_recv(cx)) {
            Ok(next) => return Poll::Ready(next),
            Err(error) => error,
        };
        // A reader inside the function is dropped with it. Only one that outlives the function gets past this.
        ready!(self.reader.poll_released(cx));
        tracing::warn!(
            "{error}; stopping the task that reads it (use `Requests::recv` to handle this error)"
        );
        if cfg!(panic = "unwind") {
            std::panic::resume_unwind(Box::new(error));
        }
        Poll::Pending
    }
}
