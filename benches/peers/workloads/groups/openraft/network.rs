//! A transport for openraft: postcard over persistent TCP connections, without encryption.

use std::io;

use openraft::{
    BasicNode, Raft, RaftNetwork, RaftNetworkFactory,
    error::{Infallible, InstallSnapshotError, NetworkError, RPCError, RaftError},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest,
        InstallSnapshotResponse, VoteRequest, VoteResponse,
    },
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
};

use super::Types;

type Reply<T, E = Infallible> = Result<T, RPCError<u64, BasicNode, RaftError<u64, E>>>;

#[derive(Serialize, Deserialize)]
enum Request {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<u64>),
}

pub(super) struct Tcp;

impl RaftNetworkFactory<Types> for Tcp {
    type Network = Client;

    async fn new_client(&mut self, _: u64, node: &BasicNode) -> Client {
        Client { address: node.addr.clone(), idle: None }
    }
}

pub(super) struct Client {
    address: String,
    /// The idle connection. A cancelled call drops it, so that a late response is never misread.
    idle: Option<Connection>,
}

impl Client {
    async fn call<T: DeserializeOwned>(&mut self, request: Request) -> io::Result<T> {
        let mut connection = match self.idle.take() {
            Some(connection) => connection,
            None => Connection::new(TcpStream::connect(&self.address).await?)?,
        };
        connection.write(&request).await?;
        let answer = connection.read().await?;
        self.idle = Some(connection);
        Ok(answer)
    }
}

impl RaftNetwork<Types> for Client {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Reply<AppendEntriesResponse<u64>> {
        self.call(Request::Append(request)).await.map_err(|error| NetworkError::new(&error).into())
    }

    async fn vote(&mut self, request: VoteRequest<u64>, _: RPCOption) -> Reply<VoteResponse<u64>> {
        self.call(Request::Vote(request)).await.map_err(|error| NetworkError::new(&error).into())
    }

    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Reply<InstallSnapshotResponse<u64>, InstallSnapshotError> {
        unreachable!("snapshots are disabled")
    }
}

/// Serves the requests of the other members.
pub(super) async fn serve(listener: TcpListener, raft: Raft<Types>) -> io::Result<()> {
    loop {
        tokio::spawn(answer(Connection::new(listener.accept().await?.0)?, raft.clone()));
    }
}

async fn answer(mut connection: Connection, raft: Raft<Types>) -> anyhow::Result<()> {
    loop {
        match connection.read().await? {
            Request::Append(request) => {
                connection.write(&raft.append_entries(request).await?).await?
            }
            Request::Vote(request) => connection.write(&raft.vote(request).await?).await?,
        }
    }
}

/// A TCP connection that carries length-prefixed messages.
struct Connection(BufReader<TcpStream>);

impl Connection {
    fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self(BufReader::new(stream)))
    }

    async fn write(&mut self, message: &impl Serialize) -> io::Result<()> {
        let mut bytes = vec![0_u8; 4];
        postcard::to_extend(message, &mut bytes).map_err(io::Error::other)?;
        let length = bytes.len() as u32 - 4;
        bytes[..4].copy_from_slice(&length.to_be_bytes());
        self.0.write_all(&bytes).await
    }

    async fn read<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut bytes = vec![0; self.0.read_u32().await? as usize];
        self.0.read_exact(&mut bytes).await?;
        postcard::from_bytes(&bytes).map_err(io::Error::other)
    }
}
