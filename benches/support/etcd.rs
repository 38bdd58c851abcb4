//! The command line of etcd, and a client.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// Returns the arguments of one member. `addrs` has each member's address for peers and for clients.
pub fn member_args(member: usize, addrs: &[[SocketAddr; 2]]) -> [String; 6] {
    let all = addrs.iter().enumerate().map(|(n, [peer, _])| format!("node{n}=http://{peer}"));
    let [peer, client] = addrs[member];
    [
        format!("--name=node{member}"),
        format!("--initial-cluster={}", Vec::from_iter(all).join(",")),
        format!("--listen-peer-urls=http://{peer}"),
        format!("--initial-advertise-peer-urls=http://{peer}"),
        format!("--listen-client-urls=http://{client}"),
        format!("--advertise-client-urls=http://{client}"),
    ]
}

/// Calls etcd's JSON gateway. HTTP/1.0 avoids chunked responses.
pub async fn post(addr: SocketAddr, path: &str, body: Value) -> Result<Value> {
    let body = body.to_string();
    let request =
        format!("POST /v3/{path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let call = move || {
        let (mut socket, mut response) = (TcpStream::connect(addr)?, String::new());
        socket.set_read_timeout(Some(Duration::from_secs(15)))?;
        socket.write_all(request.as_bytes())?;
        socket.read_to_string(&mut response)?;
        ensure!(response.split(' ').nth(1) == Some("200"), "etcd: {response:?}");
        Ok(serde_json::from_str(response.split_once("\r\n\r\n").context("no body")?.1)?)
    };
    tokio::task::spawn_blocking(call).await?
}
