//! The names that a typical service needs.
//!
//! ```no_run
//! use mosaik::prelude::*;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let network = Network::new("my-app").await?;
//! let totals = Map::<String, u64>::new(&network, "totals");
//! totals.when().online().await;
//! let mut reports: Consumer<(String, u64)> = network.streams().consume();
//! while let Some((name, total)) = reports.next().await {
//!     totals.insert(name, total).await?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! The prelude shadows nothing of the standard library, contains no module, and adds no method to
//! the types of other crates. Import the following by name:
//!
//! - The collections [`Vec`](crate::collections::Vec), [`Cell`](crate::collections::Cell) and
//!   [`Once`](crate::collections::Once), and the error types.
//! - [`Datum`](crate::Datum) and [`Wait`](crate::Wait), which have blanket implementations.
//! - `Worker` and `Job`, which both [`collections`](crate::collections) and
//!   [`streams`](crate::streams) define.
//!
//! An import by name takes precedence, so a program on smol writes
//! `use mosaik::{prelude::*, smol::Network}`.

#[cfg(feature = "tokio")]
#[doc(no_inline)]
pub use crate::Network;
#[doc(no_inline)]
pub use crate::{
    CallerOf, Cbor, CollectionConfig, CollectionReader, CollectionWriter, Consistency, ConsumerOf,
    FunctionCaller, FunctionHandler, Group, GroupKey, HandlerOf, PeerId, ProducerOf, ReaderOf,
    StreamConsumer, StreamProducer, StreamWorker, UniqueId, WriterOf, collection,
    collections::{Counter, Lock, Log, Map, Queue, Set, Store},
    function, id, stream,
    streams::{Consumer, Producer},
};
