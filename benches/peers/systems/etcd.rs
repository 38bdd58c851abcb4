//! etcd through its gRPC API, with one process per member. A reader catches up with one range
//! request. With TLS, the connections of both clients and peers are encrypted.

pub(crate) mod member;
mod protobuf;

use std::{
    fs,
    net::SocketAddr,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};

use self::protobuf::{Message, field};
use super::{
    Store,
    setup::{CERTIFICATE, KEY, free_addresses, write_certificate},
    tonic::unary,
};
use crate::{end::End, process::Process, role::Role};

/// The members that this process has started, and its connection to one member.
pub(crate) struct Etcd {
    _members: Vec<Process>,
    channel: Option<Channel>,
}

impl Etcd {
    /// Connects to the member at `address`, and waits until it serves linearizable reads.
    async fn client(end: &End, address: SocketAddr, members: Vec<Process>) -> Result<Self> {
        // Large windows keep the client from limiting etcd on long links.
        let mut endpoint = Endpoint::from_shared(url(end, address))?
            .initial_connection_window_size(64 << 20)
            .initial_stream_window_size(64 << 20);
        if end.system.uses_tls() {
            let root = Certificate::from_pem(fs::read(CERTIFICATE)?);
            endpoint = endpoint.tls_config(ClientTlsConfig::new().ca_certificate(root))?;
        }
        let etcd = Self { _members: members, channel: Some(endpoint.connect_lazy()) };
        while etcd.call("/etcdserverpb.KV/Range", field(1, b"?")).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(etcd)
    }

    async fn call(&self, method: &'static str, request: Vec<u8>) -> Result<Bytes> {
        unary(self.channel.as_ref().context("not connected")?, method, request.into()).await
    }
}

impl Store for Etcd {
    async fn followers(end: &End) -> Result<(Self, String)> {
        write_certificate(end)?;
        let [first, second, mut leader, client_0, client_1] = free_addresses(end)?;
        leader.set_ip(end.link.ip(Role::Client).into());
        let peers = [first, second, leader];
        // A long election timeout leaves the leadership to the third member.
        let patient = ["--election-timeout=50000", "--initial-election-tick-advance=false"];
        let _members = vec![
            start(end, &peers, 0, client_0, &patient)?,
            start(end, &peers, 1, client_1, &patient)?,
        ];
        Ok((Self { _members, channel: None }, peers.map(|peer| peer.to_string()).join(" ")))
    }

    async fn leader(end: &End) -> Result<Self> {
        let peers = end.server.split(' ').map(str::parse).collect::<Result<Vec<_>, _>>()?;
        let free = free_addresses::<2>(end)?.into_iter().find(|address| !peers.contains(address));
        let client = free.context("no free port")?;
        Self::client(end, client, vec![start(end, &peers, 2, client, &[])?]).await
    }

    async fn single(end: &End) -> Result<(Self, String)> {
        write_certificate(end)?;
        let [peer, client] = free_addresses(end)?;
        let member = start(end, &[peer], 0, client, &[])?;
        Ok((Self::client(end, client, vec![member]).await?, client.to_string()))
    }

    async fn connect(end: &End) -> Result<Self> {
        Self::client(end, end.server.parse()?, Vec::new()).await
    }

    async fn put(&self, key: String, value: Bytes) -> Result<()> {
        self.call("/etcdserverpb.KV/Put", put_request(&key, &value)).await.map(drop)
    }

    async fn put_all(&self, pairs: Vec<(String, Bytes)>) -> Result<()> {
        // `TxnRequest.success` and `RequestOp.request_put` are both field 2.
        let operation =
            |(key, value): (String, Bytes)| field(2, &field(2, &put_request(&key, &value)));
        let request = pairs.into_iter().flat_map(operation).collect();
        self.call("/etcdserverpb.KV/Txn", request).await.map(drop)
    }

    async fn read_all(&self) -> Result<usize> {
        // A zero byte as both `key` and `range_end` selects all keys.
        let request = [field(1, &[0]), field(2, &[0])].concat();
        let response = self.call("/etcdserverpb.KV/Range", request).await?;
        // `RangeResponse.kvs` is field 2.
        Ok(Message::decode(&response)?.repeated(2).count())
    }
}

/// Starts the member `peers[index]`, which serves clients at `client`.
fn start(
    end: &End,
    peers: &[SocketAddr],
    index: usize,
    client: SocketAddr,
    flags: &[&str],
) -> Result<Process> {
    let all = peers.iter().enumerate().map(|(n, peer)| format!("member{n}={}", url(end, *peer)));
    let (peer, client) = (url(end, peers[index]), url(end, client));
    let mut etcd = Command::new("etcd");
    etcd.args(flags)
        .arg(format!("--name=member{index}"))
        .arg(format!("--initial-cluster={}", Vec::from_iter(all).join(",")))
        .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
        .args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
    if end.system.uses_tls() {
        etcd.args(["--peer-auto-tls", "--cert-file", CERTIFICATE, "--key-file", KEY]);
    }
    Ok(Process::start(etcd.stdout(Stdio::null()).stderr(Stdio::null()))?)
}

fn url(end: &End, address: SocketAddr) -> String {
    format!("{}://{address}", if end.system.uses_tls() { "https" } else { "http" })
}

fn put_request(key: &str, value: &[u8]) -> Vec<u8> {
    [field(1, key.as_bytes()), field(2, value)].concat()
}
