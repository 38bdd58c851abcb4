//! NATS: a server of our own, a subscriber that replies, and a client that asks.

use std::{
    fs,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::Context as _;
use bytes::Bytes;
use futures::StreamExt as _;

use crate::{Answer, Echo};

/// A server that ends with this.
pub(crate) struct Server {
    process: Child,
    directory: PathBuf,
    pub(crate) address: String,
}

impl Server {
    pub(crate) fn start() -> anyhow::Result<Self> {
        let directory = std::env::temp_dir().join(format!("mosaik-peers-{}", std::process::id()));
        fs::create_dir_all(&directory)?;
        // A free port, which the server writes into a file.
        let process = Command::new("nats-server")
            .args(["-a", "127.0.0.1", "-p", "-1", "--ports_file_dir"])
            .arg(&directory)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .context("there is no `nats-server`")?;
        let mut server = Self { process, directory, address: String::new() };
        let begun = Instant::now();
        while server.address.is_empty() {
            anyhow::ensure!(
                begun.elapsed() < Duration::from_secs(10),
                "`nats-server` does not begin"
            );
            std::thread::sleep(Duration::from_millis(20));
            let file = fs::read_dir(&server.directory)?.flatten().next();
            let text =
                file.and_then(|file| fs::read_to_string(file.path()).ok()).unwrap_or_default();
            let found = text.split('"').find(|word| word.starts_with("nats://"));
            server.address = found.unwrap_or_default().to_owned();
        }
        Ok(server)
    }

    /// A client, and a subscriber with a connection of its own that answers it.
    pub(crate) async fn client(&self) -> anyhow::Result<Client> {
        let (replies, asks) =
            (async_nats::connect(&self.address).await?, async_nats::connect(&self.address).await?);
        let mut requests = replies.subscribe("echo").await?;
        replies.flush().await?;
        tokio::spawn(async move {
            while let Some(request) = requests.next().await {
                if let Some(to) = request.reply {
                    let _ = replies.publish(to, request.payload).await;
                }
            }
        });
        Ok(Client(asks))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = fs::remove_dir_all(&self.directory);
    }
}

pub(crate) struct Client(async_nats::Client);

impl Echo for Client {
    fn call(&self, argument: Bytes) -> Answer<'_> {
        Box::pin(async move { Ok(self.0.request("echo", argument).await?.payload) })
    }
}
