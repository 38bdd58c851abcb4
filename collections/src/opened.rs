//! Opening a collection, and asking what is known of it: the same for all kinds.

/// The constructors of a collection, and its methods for versions and watches.
macro_rules! collection {
    ($name:ident [$($type:ident: $bound:ident),*] [$($constant:ident)?], $reader:ty, $writer:ty,
        $key:ty => $value:ty) => {
        impl<$($type: $bound,)* $(const $constant: u64)?> $name<$($type,)* $($constant,)? true> {
            /// As [`writer`](Self::writer).
            pub fn new(network: &Network, store: impl Into<StoreId>) -> $writer {
                Self::writer(network, store)
            }

            /// As [`writer_with_config`](Self::writer_with_config).
            pub fn new_with_config(
                network: &Network,
                store: impl Into<StoreId>,
                config: impl Into<CollectionConfig>,
            ) -> $writer {
                Self::writer_with_config(network, store, config)
            }
        }

        impl<$($type: $bound,)* $(const $constant: u64,)? const IS_WRITER: bool>
            $name<$($type,)* $($constant,)? IS_WRITER>
        {
            /// Opens the collection of this name to read and write. Returns at once; the content comes when
            /// others are found, see [`When::online`].
            pub fn writer(network: &Network, store: impl Into<StoreId>) -> $writer {
                Self::writer_with_config(network, store, CollectionConfig::default())
            }

            /// As [`writer`](Self::writer), configured.
            pub fn writer_with_config(
                network: &Network,
                store: impl Into<StoreId>,
                config: impl Into<CollectionConfig>,
            ) -> $writer {
                let (id, config) = config.into().resolve(store);
                Self::open_writer(network, id, config)
            }

            /// Opens the collection of this name to read.
            pub fn reader(network: &Network, store: impl Into<StoreId>) -> $reader {
                Self::reader_with_config(network, store, CollectionConfig::default())
            }

            /// As [`reader`](Self::reader), configured.
            pub fn reader_with_config(
                network: &Network,
                store: impl Into<StoreId>,
                config: impl Into<CollectionConfig>,
            ) -> $reader {
                let (id, config) = config.into().resolve(store);
                Self::open_reader(network, id, config)
            }

            /// Futures for what becomes of the collection.
            #[must_use]
            pub const fn when(&self) -> &When {
                self.0.when()
            }

            /// The version that is here.
            #[must_use]
            pub fn version(&self) -> Version {
                self.0.version()
            }

            /// Waits until this node has applied every write that was committed before the call, so that
            /// the next read is linearizable. Returns the local version. Cancel safe.
            ///
            /// # Errors
            /// [`SyncError`](crate::SyncError) if no quorum responds in time, or the types are
            /// incompatible with the data.
            pub fn sync(
                &self,
            ) -> mosaik_driver::groups::GroupFuture<Result<Version, $crate::SyncError>> {
                self.0.sync()
            }

            /// The handle for status, membership changes and recovery. For a collection in a
            /// [`Store`](crate::Store), it acts on the whole store.
            #[must_use]
            pub fn admin(&self) -> $crate::Admin {
                self.0.admin()
            }

            /// What changes from now on.
            pub fn changes(&self) -> Changes<$key, $value> {
                $crate::change::watch(self.0.clone(), None)
            }

            /// What changed behind a version, and from now on. Begins with [`Change::Reset`](crate::Change::Reset)
            /// if that is not known here any more. Who keeps versions to go on from reads
            /// [by version](Changes::by_version).
            pub fn changes_since(&self, version: impl Into<Version>) -> Changes<$key, $value> {
                $crate::change::watch(self.0.clone(), Some(version.into()))
            }

            /// The group that has the collection.
            #[must_use]
            pub fn group_id(&self) -> &GroupId {
                self.0.group_id()
            }
        }

        impl<$($type: $bound,)* $(const $constant: u64,)? const IS_WRITER: bool> CollectionFromDef
            for $name<$($type,)* $($constant,)? IS_WRITER>
        {
            type Reader = $reader;
            type Writer = $writer;

            fn open_reader(network: &Network, id: StoreId, config: CollectionConfig) -> $reader {
                $name(Handle::open(network, id, config, false))
            }

            fn open_writer(network: &Network, id: StoreId, config: CollectionConfig) -> $writer {
                $name(Handle::open(network, id, config, true))
            }
        }

        impl<$($type: $bound,)* $(const $constant: u64,)? const IS_WRITER: bool> std::fmt::Debug
            for $name<$($type,)* $($constant,)? IS_WRITER>
        {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($name))
                    .field("group", self.group_id())
                    .field("version", &self.version())
                    .finish_non_exhaustive()
            }
        }
    };
}

/// Lets `for` go through a collection, as `iter()` does.
macro_rules! iterates {
    ($name:ident [$($type:ident: $bound:ident),*] $item:ty) => {
        impl<$($type: $bound,)* const IS_WRITER: bool> IntoIterator for &$name<$($type,)* IS_WRITER> {
            type Item = $item;
            type IntoIter = Box<dyn Iterator<Item = $item> + Send>;

            fn into_iter(self) -> Self::IntoIter {
                Box::new(self.iter())
            }
        }
    };
}

pub(crate) use {collection, iterates};
