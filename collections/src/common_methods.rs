//! Macros that generate the constructors and methods common to all collection types.

use crate::OpenError;

/// A collection that can be opened again.
pub trait Reopenable: Sized {
    /// Opens the name again with the same settings, which after a deletion gives a new collection.
    fn reopen(self) -> impl Future<Output = Result<Self, OpenError>> + Send;
}

/// A collection whose listings share a state with the replica.
pub trait MarkState {
    /// Marks the present state, to learn later how much of it only a listing still holds.
    fn mark_state(&self) -> mosaik_driver::internal::memory::StateMark;
}

/// Generates the constructors of a collection type and its methods for versions and watches.
/// Without `key => value` it has no watches. With `; settings` the handle has a second field.
macro_rules! collection {
    ($name:ident [$($type:ident: $bound:ident),*] [$($constant:ident)?], $reader:ty, $writer:ty
        $(, $key:ty => $value:ty)? $(; $settings:ty)?) => {
        $crate::common_methods::constructors!($name [$($type: $bound),*] [$($constant)?], $reader, $writer);

        impl<$($type: $bound,)* $(const $constant: u64)?> $name<$($type,)* $($constant,)? true> {
            /// Deletes the collection **with all its data, on every member**, also on those that are
            /// down now. In a [`Store`](crate::Store), the other collections stay. Needs a quorum.
            ///
            /// Afterwards all its handles are empty, their writes fail with
            /// [`Error::Deleted`](crate::Error::Deleted), and their watches end. Opening the name
            /// again starts an empty collection. Succeeds if the collection is already deleted.
            ///
            /// Writes in flight fail too, and `sync` and the `try_` reads fail with
            /// `Blocked::Deleted`. A watch that resumes from an old version gets a `Reset`. The
            /// files of a standalone collection are removed, a store rewrites its files within a
            /// minute plus a second per MiB, and backups after that omit the collection. A member
            /// that was down shows the old data until it reaches a node that knows of the deletion.
            ///
            /// The time until a store is rewritten counts while a member has it open, with a quorum
            /// and room for a snapshot, and no member fetches one. Files that an operator or a
            /// repair has set aside in the data directory are not rewritten.
            ///
            /// A handle belongs to the collection that exists when it, or its store, is first
            /// online. A program that restarts and opens a deleted name therefore gets the new
            /// collection and no error. In a store that is already online, await `sync` before you
            /// open a name that another node has just deleted.
            ///
            /// # Cancel safety
            /// If the future is dropped, the collection may or may not be deleted.
            ///
            /// # Errors
            /// [`DeleteError`](crate::DeleteError) without a quorum, or while a member runs a version
            /// of mosaik without this method.
            #[doc(alias("destroy", "drop"))]
            #[must_use = "the collection is deleted when the future is awaited"]
            pub fn delete(
                &self,
            ) -> mosaik_driver::groups::GroupFuture<Result<(), $crate::DeleteError>> {
                Box::pin(self.0.clone().delete())
            }

            /// Starts a transaction on the collection's store, if it is in one.
            #[doc(hidden)]
            pub fn store_transaction(&self) -> Option<$crate::StoreTransaction> {
                Some($crate::StoreTransaction::new(self.0.store()?.0))
            }
        }

        impl<$($type: $bound,)* $(const $constant: u64,)? const IS_WRITER: bool>
            $name<$($type,)* $($constant,)? IS_WRITER>
        {
            /// Returns futures that wait for the collection to reach a state, such as online.
            #[must_use]
            pub const fn when(&self) -> &When {
                self.0.when()
            }

            /// Returns true if [`When::online`] would resolve now: this node has caught up, and the
            /// collection has a quorum. Otherwise `admin().status().blocked` has the reason.
            #[must_use]
            pub fn is_online(&self) -> bool {
                self.0.admin().is_online() && self.0.when().blocked().is_none()
            }

            /// Returns the version of the local replica.
            #[must_use]
            pub fn version(&self) -> Version {
                self.0.version()
            }

            /// Waits until this node has applied every write that was committed before the call, so that
            /// the next read is linearizable. Returns the local version. Cancel safe.
            ///
            /// # Errors
            /// [`SyncError`](crate::SyncError) if no quorum responds in time, a new group lacks
            /// its founders, or the types are incompatible with the data.
            pub fn sync(
                &self,
            ) -> mosaik_driver::groups::GroupFuture<Result<Version, $crate::SyncError>> {
                self.0.sync()
            }

            /// Gives back the disk space of overwritten and removed entries now, on every connected
            /// member. For a collection in a [`Store`](crate::Store), it compacts the whole store. See
            /// [`Admin::compact`](crate::Admin::compact) for when it resolves and how it fails.
            pub fn compact(
                &self,
            ) -> mosaik_driver::groups::GroupFuture<Result<(), $crate::OperatorError>> {
                self.0.admin().compact()
            }

            /// The handle for status, membership changes and recovery. For a collection in a
            /// [`Store`](crate::Store), it acts on the whole store.
            #[must_use]
            pub fn admin(&self) -> $crate::Admin {
                self.0.admin()
            }

            $(
            /// Watches the changes that the local replica applies after this call.
            ///
            /// A replica that was just opened first replays its log or catches up. Once it is
            /// [loaded](When::loaded), the stream yields those old changes or a
            /// [`Change::Reset`](crate::Change::Reset). Await [`sync`](Self::sync) before this call
            /// to see only new writes.
            pub fn changes(&self) -> Changes<$key, $value> {
                $crate::change::watch(self.0.clone(), None)
            }

            /// Watches the changes after `version`. Starts with a
            /// [`Change::Reset`](crate::Change::Reset) if the replica no longer has them all. If
            /// you store versions to resume from, read the stream [by
            /// version](Changes::by_version).
            ///
            /// A replica keeps the last 16,384 changes or 4 MiB. A collection in a `Store` keeps
            /// less.
            pub fn changes_since(&self, version: impl Into<Version>) -> Changes<$key, $value> {
                $crate::change::watch(self.0.clone(), Some(version.into()))
            }
            )?

            /// Returns the id of the group that replicates the collection.
            #[must_use]
            pub fn group_id(&self) -> &GroupId {
                self.0.member().id()
            }
        }

        impl<$($type: $bound,)* $(const $constant: u64,)? const IS_WRITER: bool> CollectionFromDef
            for $name<$($type,)* $($constant,)? IS_WRITER>
        {
            type Reader = $reader;
            type Writer = $writer;

            fn open_reader(network: &Network, id: StoreId, config: CollectionConfig) -> $reader {
                $name(Handle::open(network, id, config, false) $(, <$settings>::default())?)
            }

            fn open_writer(network: &Network, id: StoreId, config: CollectionConfig) -> $writer {
                $name(Handle::open(network, id, config, true) $(, <$settings>::default())?)
            }
        }

        impl<$($type: $bound,)* $(const $constant: u64,)? const IS_WRITER: bool>
            $crate::common_methods::Reopenable for $name<$($type,)* $($constant,)? IS_WRITER>
        {
            async fn reopen(self) -> Result<Self, $crate::OpenError> {
                Ok(Self(self.0.reopen().await? $(, <$settings>::clone(&self.1))?))
            }
        }

        impl<$($type: $bound,)* $(const $constant: u64,)? const IS_WRITER: bool>
            $crate::common_methods::MarkState for $name<$($type,)* $($constant,)? IS_WRITER>
        {
            fn mark_state(&self) -> mosaik_driver::internal::memory::StateMark {
                self.0.read_at(|replica, _| replica.mark_state())
            }
        }

        $crate::common_methods::impl_feed!($name [$($type: $bound),*] [$($constant)?] $($key => $value)?);

        /// Clones are handles to the same replica. Each reports only the failures of its own writes.
        impl<$($type: $bound,)* $(const $constant: u64,)? const IS_WRITER: bool> Clone
            for $name<$($type,)* $($constant,)? IS_WRITER>
        {
            fn clone(&self) -> Self {
                Self(self.0.with_scope(self.0.scope().clone()) $(, <$settings>::clone(&self.1))?)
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

/// Implements `FeedSince` for a collection that has watches.
macro_rules! impl_feed {
    ($name:ident $types:tt $constant:tt) => {};
    ($name:ident [$($type:ident: $bound:ident),*] [$($constant:ident)?] $key:ty => $value:ty) => {
        impl<$($type: $bound,)* $(const $constant: u64,)? const IS_WRITER: bool>
            $crate::feed::FeedSince<$key, $value> for $name<$($type,)* $($constant,)? IS_WRITER>
        {
            fn feed(
                &self,
                selection: $crate::KeySelection,
                since: Version,
                ticks: $crate::Ticks,
            ) -> $crate::Feed<$key, $value> {
                $crate::feed::typed_feed(self.0.clone(), selection, since, ticks)
            }
        }
    };
}

/// Implements `IntoIterator` for references to a collection, using its `iter()`.
macro_rules! impl_into_iterator {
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

/// Generates the constructors of a collection type from its [`CollectionFromDef`](crate::CollectionFromDef).
macro_rules! constructors {
    ($name:ident [$($type:ident: $bound:ident),*] [$($constant:ident)?], $reader:ty, $writer:ty) => {
        impl<$($type: $bound,)* $(const $constant: u64,)?> $name<$($type,)* $($constant,)? true> {
            /// Like [`new`](Self::new), for a program that reads next. It starts the replica at the
            /// call, and resolves when that is [loaded](When::loaded).
            ///
            /// # Errors
            /// [`OpenError`](crate::OpenError) with the reason if the replica cannot load, for example
            /// because of its types, or if it has waited 30 s for other members. There is no limit
            /// while it reads its storage or catches up.
            pub fn open(network: &Network, store: impl Into<StoreId>) -> $crate::loading::Opening<$writer> {
                Self::open_with_config(network, store, CollectionConfig::default())
            }

            /// Like [`open`](Self::open), with the given configuration.
            ///
            /// # Errors
            /// As [`open`](Self::open).
            pub fn open_with_config(
                network: &Network,
                store: impl Into<StoreId>,
                config: impl Into<CollectionConfig>,
            ) -> $crate::loading::Opening<$writer> {
                let writer = Self::writer_with_config(network, store, config);
                $crate::loading::opening(writer.0.opened(), writer)
            }

            /// Opens the collection for reading and writing. If it has a leader, this makes the
            /// node eligible to vote.
            ///
            /// Returns immediately, which suits a server that only exposes or writes the collection.
            /// **Reads panic until it is [loaded](When::loaded)**, so a program that reads next
            /// awaits [`open`](Self::open) instead.
            ///
            /// All handles on a node share one replica, which votes if any of them does. A node
            /// replicates up to 4,096 groups and Raft collections, or fewer if its tickets, streams
            /// and functions fill its discovery entry. Writes to any further one fail with
            /// `TooManyGroups`. A `Store` counts as one.
            pub fn new(network: &Network, store: impl Into<StoreId>) -> $writer {
                Self::writer(network, store)
            }

            /// Like [`new`](Self::new), with the given configuration.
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
            /// Alias of [`new`](Self::new).
            #[doc(hidden)]
            pub fn writer(network: &Network, store: impl Into<StoreId>) -> $writer {
                Self::writer_with_config(network, store, CollectionConfig::default())
            }

            /// Alias of [`new_with_config`](Self::new_with_config).
            #[doc(hidden)]
            pub fn writer_with_config(
                network: &Network,
                store: impl Into<StoreId>,
                config: impl Into<CollectionConfig>,
            ) -> $writer {
                let (id, config) = config.into().resolve(store);
                <Self as CollectionFromDef>::open_writer(network, id, config)
            }

            /// Opens a read-only replica, which does not vote. The replica of an eventual collection
            /// still passes writes on, so this is not access control.
            pub fn reader(network: &Network, store: impl Into<StoreId>) -> $reader {
                Self::reader_with_config(network, store, CollectionConfig::default())
            }

            /// Like [`reader`](Self::reader), with the given configuration.
            pub fn reader_with_config(
                network: &Network,
                store: impl Into<StoreId>,
                config: impl Into<CollectionConfig>,
            ) -> $reader {
                let (id, config) = config.into().resolve(store);
                <Self as CollectionFromDef>::open_reader(network, id, config)
            }

            /// Like [`reader`](Self::reader), but resolves when the replica is [loaded](When::loaded).
            ///
            /// # Errors
            /// As [`open`](Self::open).
            pub fn open_reader(
                network: &Network,
                store: impl Into<StoreId>,
            ) -> $crate::loading::Opening<$reader> {
                Self::open_reader_with_config(network, store, CollectionConfig::default())
            }

            /// Like [`open_reader`](Self::open_reader), with the given configuration.
            ///
            /// # Errors
            /// As [`open`](Self::open).
            pub fn open_reader_with_config(
                network: &Network,
                store: impl Into<StoreId>,
                config: impl Into<CollectionConfig>,
            ) -> $crate::loading::Opening<$reader> {
                let reader = Self::reader_with_config(network, store, config);
                $crate::loading::opening(reader.0.opened(), reader)
            }
        }
    };
}

pub(crate) use {collection, constructors, impl_feed, impl_into_iterator};
