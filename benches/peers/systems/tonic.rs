//! Unary gRPC calls with tonic, without encryption. A codec that passes bytes through replaces
//! generated code.

use std::{
    convert::Infallible,
    future::{Ready, ready},
};

use anyhow::Context as _;
use bytes::{Buf as _, BufMut as _, Bytes};
use tokio::net::TcpListener;
use tokio_stream::{StreamExt as _, wrappers::TcpListenerStream};
use tonic::{
    Request, Response, Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::{Body, BoxFuture, Context, Poll, Service, StdError, http, http::uri::PathAndQuery},
    server::{NamedService, UnaryService},
    transport::{Channel, Endpoint, Server},
};

use super::Messaging;
use crate::{
    end::{End, spawn},
    meter::Latencies,
};

const NO_STREAMS: &str = "tonic runs only the `calls` workload";

/// The client's channel, or `None` in the server.
pub(crate) struct Tonic(Option<Channel>);

impl Messaging for Tonic {
    const STREAMS: bool = false;

    type Caller = Channel;

    async fn listen(end: &End) -> anyhow::Result<(Self, String)> {
        let listener = TcpListener::bind(end.any_port()).await?;
        let address = format!("http://{}", listener.local_addr()?);
        let incoming = TcpListenerStream::new(listener)
            .map(|socket| socket.and_then(|socket| socket.set_nodelay(true).map(|()| socket)));
        let server = Server::builder().add_service(EchoService).serve_with_incoming(incoming);
        spawn(async { Ok(server.await?) });
        Ok((Self(None), address))
    }

    async fn connect(_: &End, address: &str) -> anyhow::Result<Self> {
        Ok(Self(Some(Endpoint::from_shared(address.to_owned())?.connect().await?)))
    }

    async fn publish(&self, _: Bytes, _: usize) -> anyhow::Result<()> {
        unreachable!("{NO_STREAMS}")
    }

    async fn subscribe(&self, _: impl Fn(usize) + Send + Sync + 'static) -> anyhow::Result<()> {
        unreachable!("{NO_STREAMS}")
    }

    async fn echo(&self) -> anyhow::Result<()> {
        unreachable!("{NO_STREAMS}")
    }

    async fn ping(&self, _: Bytes, _: &Latencies) -> anyhow::Result<()> {
        unreachable!("{NO_STREAMS}")
    }

    async fn answer(&self) -> anyhow::Result<()> {
        // `listen` has already started the service.
        Ok(())
    }

    async fn caller(&self) -> anyhow::Result<Channel> {
        self.0.clone().context("the server makes no calls")
    }

    async fn call(channel: &Channel, argument: Bytes) -> anyhow::Result<Bytes> {
        unary(channel, "/bench.Echo/Echo", argument).await
    }
}

/// Makes a unary call with an encoded request, and returns the encoded response.
pub(super) async fn unary(
    channel: &Channel,
    method: &'static str,
    request: Bytes,
) -> anyhow::Result<Bytes> {
    let mut client =
        tonic::client::Grpc::new(channel.clone()).max_decoding_message_size(usize::MAX);
    client.ready().await?;
    let path = PathAndQuery::from_static(method);
    Ok(client.unary(Request::new(request), path, Plain).await?.into_inner())
}

#[derive(Clone)]
struct EchoService;

impl NamedService for EchoService {
    const NAME: &'static str = "bench.Echo";
}

impl<B> Service<http::Request<B>> for EchoService
where
    B: Body + Send + 'static,
    B::Error: Into<StdError> + Send + 'static,
{
    type Response = http::Response<tonic::body::Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        Box::pin(async move { Ok(tonic::server::Grpc::new(Plain).unary(Reply, request).await) })
    }
}

struct Reply;

impl UnaryService<Bytes> for Reply {
    type Response = Bytes;
    type Future = Ready<Result<Response<Bytes>, Status>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        ready(Ok(Response::new(request.into_inner())))
    }
}

/// A codec that passes bytes through unchanged.
#[derive(Clone, Copy, Default)]
struct Plain;

impl Codec for Plain {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for Plain {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        into.put(item);
        Ok(())
    }
}

impl Decoder for Plain {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}
