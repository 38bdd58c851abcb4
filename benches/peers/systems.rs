//! The adapters of the systems under test, and the traits through which workloads use them.

#[cfg(feature = "peers")]
pub(crate) mod etcd;
#[cfg(feature = "peers")]
pub(crate) mod iroh;
pub(crate) mod mosaik;
#[cfg(feature = "peers")]
pub(crate) mod nats;
#[cfg(feature = "peers")]
mod setup;
#[cfg(feature = "peers")]
pub(crate) mod tonic;
#[cfg(feature = "peers")]
pub(crate) mod zenoh;

use anyhow::Result;
use bytes::Bytes;

use crate::{end::End, meter::Latencies};

/// A node, session or connection of a messaging system. Methods that loop run until they fail.
pub(crate) trait Messaging: Sized + Send + Sync + 'static {
    /// False for a system that has only calls.
    const STREAMS: bool = true;

    /// A handle that any number of tasks use to make calls.
    type Caller: Send + Sync + 'static;

    /// Starts the server, and returns the address that clients connect to.
    async fn listen(end: &End) -> Result<(Self, String)>;

    async fn connect(end: &End, address: &str) -> Result<Self>;

    /// Waits for `subscribers` subscribers, and then publishes `item` in a loop.
    fn publish(&self, item: Bytes, subscribers: usize) -> impl Future<Output = Result<()>> + Send;

    /// Calls `on_item` with the length of each item that `publish` sends.
    fn subscribe(
        &self,
        on_item: impl Fn(usize) + Send + Sync + 'static,
    ) -> impl Future<Output = Result<()>> + Send;

    /// Publishes each item of `ping` back to it.
    fn echo(&self) -> impl Future<Output = Result<()>> + Send;

    /// Sends `item` to `echo` and waits for it to return, in a loop.
    fn ping(&self, item: Bytes, latencies: &Latencies) -> impl Future<Output = Result<()>> + Send;

    /// Answers each call with its argument.
    fn answer(&self) -> impl Future<Output = Result<()>> + Send;

    /// Returns a caller once the server answers calls.
    async fn caller(&self) -> Result<Self::Caller>;

    fn call(caller: &Self::Caller, argument: Bytes) -> impl Future<Output = Result<Bytes>> + Send;
}

/// A replicated key-value store that syncs each write to disk before it is acknowledged.
pub(crate) trait Store: Sized + Send + Sync + 'static {
    /// Starts two members of a cluster of three. Returns the address that `leader` needs.
    async fn followers(end: &End) -> Result<(Self, String)>;

    /// Starts the third member, and waits until it is the leader.
    async fn leader(end: &End) -> Result<Self>;

    /// Starts a cluster of one member. Returns the address that `connect` needs.
    async fn single(end: &End) -> Result<(Self, String)>;

    /// Connects to the server without reading any data.
    async fn connect(end: &End) -> Result<Self>;

    fn put(&self, key: String, value: Bytes) -> impl Future<Output = Result<()>> + Send;

    /// Writes several pairs atomically.
    async fn put_all(&self, pairs: Vec<(String, Bytes)>) -> Result<()>;

    /// Fetches all pairs, and returns their number.
    async fn read_all(&self) -> Result<usize>;
}
