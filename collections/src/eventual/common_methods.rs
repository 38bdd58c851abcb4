//! The macro that generates the constructors and methods common to all eventual types.

/// Generates the constructors of an eventual type. `$types` describes its kind and parameters.
macro_rules! eventual {
    ($name:ident [$($type:ident: $bound:ident),*], $reader:ty, $writer:ty, $types:expr) => {
        $crate::common_methods::constructors!($name [$($type: $bound),*] [], $reader, $writer);

        impl<$($type: $bound,)* const IS_WRITER: bool> $name<$($type,)* IS_WRITER> {
            /// Returns futures that wait for the collection to reach a state, such as synced.
            #[must_use]
            pub const fn when(&self) -> &When {
                &self.0.when
            }

            /// Returns the state of replication and storage, with the progress of a catch-up.
            #[must_use]
            pub fn status(&self) -> $crate::eventual::Status {
                self.0.replica.status()
            }

            /// Returns the member that lacked the memory for this node's latest write that failed with
            /// `Rejection::MemoryFull`. It may be this node.
            #[must_use]
            pub fn last_full_member(&self) -> Option<mosaik_proto::ids::PeerId> {
                $crate::eventual::when::last_full_member(self.when())
            }

            /// Gives back the disk space of overwritten and removed entries now, on this node only.
            ///
            /// Resolves when a snapshot with all writes that were awaited before the call has replaced
            /// the log, or without a data directory at once. Cancel safe: it changes no data.
            ///
            /// # Errors
            /// [`OperatorError`](crate::OperatorError) if the disk has no room for the snapshot or is
            /// failing, or the node has shut down.
            pub fn compact(
                &self,
            ) -> mosaik_driver::groups::GroupFuture<Result<(), $crate::OperatorError>> {
                self.0.replica.compact()
            }

            /// Returns the id under which peer records, reports and the data directory list the
            /// collection.
            #[must_use]
            pub fn group_id(&self) -> &GroupId {
                self.0.replica.id()
            }
        }

        impl<$($type: $bound,)* const IS_WRITER: bool> CollectionFromDef
            for $name<$($type,)* IS_WRITER>
        {
            type Reader = $reader;
            type Writer = $writer;

            fn open_reader(network: &Network, id: StoreId, config: CollectionConfig) -> $reader {
                $name(Handle::open(network, id, config, $types, false), PhantomData)
            }

            fn open_writer(network: &Network, id: StoreId, config: CollectionConfig) -> $writer {
                $name(Handle::open(network, id, config, $types, true), PhantomData)
            }
        }

        impl<$($type: $bound,)* const IS_WRITER: bool> Clone for $name<$($type,)* IS_WRITER> {
            fn clone(&self) -> Self {
                Self(self.0.clone(), PhantomData)
            }
        }

        impl<$($type: $bound,)* const IS_WRITER: bool> std::fmt::Debug
            for $name<$($type,)* IS_WRITER>
        {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($name)).field("id", self.group_id()).finish_non_exhaustive()
            }
        }
    };
}

pub(super) use eventual;
