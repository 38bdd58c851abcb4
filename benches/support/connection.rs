//! A minimal HTTP/1.1 client, so that most of the processor is left to the servers.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

/// The bearer token of `mosaik http`.
pub const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// A keep-alive connection.
pub struct Connection {
    socket: BufReader<TcpStream>,
    headers: String,
    /// The part of a streamed response that has arrived but was not returned yet.
    received: Vec<u8>,
}

impl Connection {
    /// Connects to a server, to which each request shows `token`.
    pub async fn open(addr: SocketAddr, token: Option<&str>) -> Result<Self> {
        let socket = TcpStream::connect(addr).await?;
        socket.set_nodelay(true)?;
        let mut headers = format!("Host: {addr}\r\nContent-Type: application/json\r\n");
        headers.extend(token.map(|token| format!("Authorization: Bearer {token}\r\n")));
        Ok(Self { socket: BufReader::new(socket), headers, received: Vec::new() })
    }

    /// Sends a request, and returns the whole response. Any status but 200 is an error.
    pub async fn post(&mut self, path: &str, body: &str) -> Result<String> {
        match self.start(path, body).await? {
            Some(length) => self.receive(length).await?,
            None => while self.receive_chunk().await? > 0 {},
        }
        Ok(String::from_utf8(std::mem::take(&mut self.received))?)
    }

    /// Sends a request, and reads the head of the response. Returns its length unless it is chunked.
    pub async fn start(&mut self, path: &str, body: &str) -> Result<Option<usize>> {
        let length = body.len();
        let headers = &self.headers;
        let request =
            format!("POST {path} HTTP/1.1\r\n{headers}Content-Length: {length}\r\n\r\n{body}");
        self.socket.write_all(request.as_bytes()).await?;
        let status = self.read_line().await?;
        ensure!(status.starts_with("http/1.1 200"), "POST {path}: {status}");
        let mut length = None;
        loop {
            let header = self.read_line().await?;
            if let Some(value) = header.strip_prefix("content-length:") {
                length = Some(value.trim().parse()?);
            } else if header.trim().is_empty() {
                return Ok(length);
            }
        }
    }

    /// Reads a chunked response up to the end of the first line that contains `text`.
    pub async fn wait_for(&mut self, text: &str) -> Result<()> {
        while !self.line().await?.contains(text) {}
        Ok(())
    }

    /// Reads the next line of a chunked response.
    pub async fn line(&mut self) -> Result<String> {
        loop {
            match self.received.iter().position(|byte| *byte == b'\n') {
                Some(end) => return Ok(String::from_utf8(self.received.drain(..=end).collect())?),
                None => ensure!(self.receive_chunk().await? > 0, "the stream ended"),
            }
        }
    }

    async fn receive_chunk(&mut self) -> Result<usize> {
        let length = usize::from_str_radix(self.read_line().await?.trim(), 16)?;
        self.receive(length).await?;
        // The last chunk may be followed by trailers.
        while !self.read_line().await?.trim().is_empty() {}
        Ok(length)
    }

    async fn receive(&mut self, length: usize) -> Result<()> {
        let start = self.received.len();
        self.received.resize(start + length, 0);
        self.socket.read_exact(&mut self.received[start..]).await.context("a truncated body")?;
        Ok(())
    }

    /// Reads a line of the protocol, in lower case.
    async fn read_line(&mut self) -> Result<String> {
        let mut line = String::new();
        ensure!(self.socket.read_line(&mut line).await? > 0, "the server closed the connection");
        line.make_ascii_lowercase();
        Ok(line)
    }
}
