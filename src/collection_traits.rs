//! The traits that `collection!` implements.

use mosaik_driver::Network;

/// A declared collection that this program can read.
pub trait CollectionReader {
    /// The read-only handle type.
    type Reader;

    /// Opens the collection for reading.
    fn reader(network: &Network) -> Self::Reader;

    /// Opens the collection for reading, and resolves once it is online.
    fn online_reader(
        network: &Network,
    ) -> impl Future<Output = Self::Reader> + Send + Sync + 'static;
}

/// A declared collection that this program can write.
pub trait CollectionWriter {
    /// The read-write handle type.
    type Writer;

    /// Opens the collection for reading and writing.
    fn writer(network: &Network) -> Self::Writer;

    /// Opens the collection for reading and writing, and resolves once it is online.
    fn online_writer(
        network: &Network,
    ) -> impl Future<Output = Self::Writer> + Send + Sync + 'static;
}

/// The read-only handle type of a declared collection.
pub type ReaderOf<C> = <C as CollectionReader>::Reader;
/// The read-write handle type of a declared collection.
pub type WriterOf<C> = <C as CollectionWriter>::Writer;
