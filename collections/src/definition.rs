//! Constants that declare a collection's id and type once.

use std::{fmt, marker::PhantomData};

use mosaik_driver::Network;
use mosaik_proto::ids::StoreId;

use crate::CollectionConfig;

/// A collection type that [`CollectionDef`] and `collection!` can open.
pub trait CollectionFromDef {
    /// The read-only handle type.
    type Reader;
    /// The read-write handle type.
    type Writer;

    /// Opens the collection `store` for reading.
    fn open_reader(network: &Network, store: StoreId, config: CollectionConfig) -> Self::Reader;

    /// Opens the collection `store` for reading and writing.
    fn open_writer(network: &Network, store: StoreId, config: CollectionConfig) -> Self::Writer;
}

type Configure = fn() -> CollectionConfig;

fn configured(config: Option<Configure>) -> CollectionConfig {
    config.map_or_else(CollectionConfig::default, |config| config())
}

macro_rules! definition {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        pub struct $name<C> {
            /// The id of the collection.
            pub store_id: StoreId,
            config: Option<Configure>,
            collection: PhantomData<fn() -> C>,
        }

        impl<C> $name<C> {
            /// Defines the collection with this id.
            #[must_use]
            pub const fn new(store_id: StoreId) -> Self {
                Self::of(store_id, None)
            }

            /// Sets the function that creates the configuration each time the collection is opened.
            #[must_use]
            pub const fn with_config(self, config: Configure) -> Self {
                Self::of(self.store_id, Some(config))
            }

            const fn of(store_id: StoreId, config: Option<Configure>) -> Self {
                Self { store_id, config, collection: PhantomData }
            }
        }

        impl<C> Clone for $name<C> {
            fn clone(&self) -> Self {
                *self
            }
        }

        impl<C> Copy for $name<C> {}

        impl<C> fmt::Debug for $name<C> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_tuple(stringify!($name)).field(&self.store_id).finish()
            }
        }
    };
}

definition! {
    /// The id and type of a collection, from which readers and writers are opened.
    ///
    /// ```
    /// use mosaik::collections::{CollectionDef, Map};
    /// use mosaik::UniqueId;
    ///
    /// const SCORES: CollectionDef<Map<String, u64>> = CollectionDef::new(UniqueId::from_u64(7));
    /// ```
    CollectionDef
}
definition! {
    /// The id and type of a collection, from which only readers can be opened.
    ReaderDef
}
definition! {
    /// The id and type of a collection, from which writers are opened.
    WriterDef
}

impl<C> CollectionDef<C> {
    /// Creates a full definition from a read-only one.
    #[must_use]
    pub const fn from_reader(reader: &ReaderDef<C>) -> Self {
        Self::of(reader.store_id, reader.config)
    }

    /// Creates a full definition from a writer's definition.
    #[must_use]
    pub const fn from_writer(writer: &WriterDef<C>) -> Self {
        Self::of(writer.store_id, writer.config)
    }

    /// Returns a definition that opens only readers.
    #[must_use]
    pub const fn as_reader(&self) -> ReaderDef<C> {
        ReaderDef::of(self.store_id, self.config)
    }

    /// Returns a definition that opens writers.
    #[must_use]
    pub const fn as_writer(&self) -> WriterDef<C> {
        WriterDef::of(self.store_id, self.config)
    }
}

impl<C: CollectionFromDef> CollectionDef<C> {
    /// Opens the collection for reading.
    pub fn reader(&self, network: &Network) -> C::Reader {
        self.as_reader().open(network)
    }

    /// Opens the collection for reading and writing.
    pub fn writer(&self, network: &Network) -> C::Writer {
        self.as_writer().open(network)
    }
}

impl<C: CollectionFromDef> ReaderDef<C> {
    /// Opens the collection for reading.
    pub fn open(&self, network: &Network) -> C::Reader {
        C::open_reader(network, self.store_id, configured(self.config))
    }
}

impl<C: CollectionFromDef> WriterDef<C> {
    /// Opens the collection for reading and writing.
    pub fn open(&self, network: &Network) -> C::Writer {
        C::open_writer(network, self.store_id, configured(self.config))
    }
}
