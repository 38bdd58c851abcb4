//! The reads that several collection types share.

/// Generates the read methods of [`Cell`](crate::Cell) and [`Once`](crate::Once).
macro_rules! cell_reads {
    () => {
        $crate::reads::reads! {
            /// Returns the value from the local replica, which may be stale or not have it yet.
            fn get / try_get(&self) -> Option<T> {
                self.0.find(
                    |content| content.register.get().cloned(),
                    |value| $crate::undecodable::Entry::of(value).value(),
                )
            }

            /// Returns `true` if the local replica has a value.
            fn is_some / try_is_some(&self) -> bool {
                self.0.view(|content| content.register.get().is_some())
            }

            /// Returns `true` if the local replica has no value.
            fn is_none / try_is_none(&self) -> bool {
                self.0.view(|content| content.register.get().is_none())
            }
        }

        /// Alias of [`get`](Self::get).
        #[doc(hidden)]
        #[must_use]
        #[track_caller]
        pub fn read(&self) -> Option<T> {
            self.get()
        }

        $crate::reads::is_empty! {
            /// Like [`is_none`](Self::is_none).
            is_some / try_is_some == false
        }
    };
}

/// Generates the read methods that the Raft and the eventual `Map` share. The attributes are
/// further documentation of `range`.
macro_rules! map_reads {
    ($($(#[$range_docs:meta])+ range)?) => {
        $crate::reads::is_empty! {
            /// Returns `true` if the local replica has no entries.
            len / try_len == 0
        }

        $crate::reads::iterators! {
            /// Returns an iterator over a snapshot of the entries, in the [stored order](crate::Key) of
            /// their keys. That is not the order of `Ord` for `Reverse`, paths, and types that serialize as
            /// text, such as `DateTime`; use `range(..)` for those.
            fn iter / try_iter(&self) -> impl DoubleEndedIterator<Item = (K, V)> + use<K, V, IS_WRITER> {
                Ok(self.0.range(&.., None)?.map(Entry::pair))
            }

            /// Returns an iterator over a snapshot of the keys, in the order of [`iter`](Self::iter).
            fn keys / try_keys(&self) -> impl DoubleEndedIterator<Item = K> + use<K, V, IS_WRITER> {
                Ok(self.0.range(&.., None)?.map(Entry::element))
            }

            /// Returns an iterator over a snapshot of the values, in the order of [`iter`](Self::iter).
            fn values / try_values(&self) -> impl DoubleEndedIterator<Item = V> + use<K, V, IS_WRITER> {
                Ok(self.0.range(&.., None)?.map(|(key, value)| Entry::keyed(&key, &value).value()))
            }

            /// Returns an iterator over a snapshot of the entries whose keys are in `range`, in the order
            /// of `Ord`.
            ///
            /// The iterator is lazy, so it suits pagination: start each page after the last key of the
            /// previous one. Unless the key consists of integers, strings and similar types of `std`, the
            /// first call sorts all keys, and the replica keeps that index.
            ///
            $($(#[$range_docs])+)?
            fn range / try_range[R: RangeBounds<K>](&self, range: R)
                -> impl DoubleEndedIterator<Item = (K, V)> + use<K, V, R, IS_WRITER>
            where [K: Ord]
            {
                Ok(self.0.range(&range, $crate::key_order::order_of())?.map(Entry::pair))
            }

            /// Like [`range`](Self::range), for the tuple keys that begin with `prefix`: their first element,
            /// or a tuple of the first ones. It visits no other entries.
            ///
            /// # Examples
            /// ```
            /// # fn example(orders: mosaik_collections::Map<(String, u64, u32), String>) {
            /// let latest: Vec<_> = orders.prefix("acme").rev().take(20).collect();
            /// let of_one_day = orders.prefix(&(String::from("acme"), 20_270_131_u64)).count();
            /// let of_january = orders.prefix_range("acme", 20_270_101..=20_270_131).count();
            /// # }
            /// ```
            fn prefix / try_prefix[P](&self, prefix: &P)
                -> impl DoubleEndedIterator<Item = (K, V)> + use<K, V, P, IS_WRITER>
            where [P: ToOwned<Owned: $crate::Key> + ?Sized, K: $crate::HasPrefix<P::Owned> + Ord]
            {
                Ok(self.with_prefix(&prefix.to_owned(), &..)?.map(Entry::pair))
            }

            /// Like [`prefix`](Self::prefix), for the keys whose next element is in `range`.
            fn prefix_range / try_prefix_range[P, R](&self, prefix: &P, range: R)
                -> impl DoubleEndedIterator<Item = (K, V)> + use<K, V, P, R, IS_WRITER>
            where [
                P: ToOwned<Owned: $crate::Key> + ?Sized,
                K: $crate::HasPrefix<P::Owned> + Ord,
                R: RangeBounds<<K as $crate::HasPrefix<P::Owned>>::Next>
            ]
            {
                Ok(self.with_prefix(&prefix.to_owned(), &range)?.map(Entry::pair))
            }
        }

        fn with_prefix<P: $crate::Key>(
            &self,
            prefix: &P,
            range: &impl RangeBounds<<K as $crate::HasPrefix<P>>::Next>,
        ) -> Result<$crate::content::map::Snapshot, $crate::ReadError>
        where
            K: $crate::HasPrefix<P> + Ord,
        {
            let place = |key: &K| $crate::prefix::place(key, prefix, range);
            let stored = || $crate::prefix::bounds(prefix, range);
            self.0.scan(|index| index.select(&place, stored), stored)
        }
    };
}

/// Generates the read methods that the Raft and the eventual `Set` share.
macro_rules! set_reads {
    () => {
        $crate::reads::is_empty! {
            /// Returns `true` if the local replica has no elements.
            len / try_len == 0
        }

        $crate::reads::iterators! {
            /// Returns an iterator over a snapshot of the elements, in their stored order. See
            /// [`Map::iter`](crate::Map::iter).
            fn iter / try_iter(&self) -> impl DoubleEndedIterator<Item = T> + use<T, IS_WRITER> {
                Ok(self.0.range(&.., None)?.map(Entry::element))
            }

            /// Returns a lazy iterator over a snapshot of the elements in `range`, in the order of `Ord`.
            /// See [`Map::range`](crate::Map::range).
            fn range / try_range[R: RangeBounds<T>](&self, range: R)
                -> impl DoubleEndedIterator<Item = T> + use<T, R, IS_WRITER>
            where [T: Ord]
            {
                Ok(self.0.range(&range, $crate::key_order::order_of())?.map(Entry::element))
            }
        }
    };
}

/// Generates the read methods that the Raft and the eventual `Vec` share. The attributes are further
/// documentation of `index_of`.
macro_rules! vec_reads {
    ($($(#[$index_docs:meta])+ index_of)?) => {
        $crate::reads::is_empty! {
            /// Returns `true` if the local replica has no values.
            len / try_len == 0
        }

        $crate::reads::reads! {
            /// Returns the value at `index` from the local replica, or `None` if the index is out of
            /// bounds.
            fn get / try_get(&self, index: u64) -> Option<T> {
                self.at(index)
            }

            /// Returns the first value, or `None` if the vector is empty.
            fn front / try_front(&self) -> Option<T> {
                self.at(0)
            }

            /// Returns `true` if the vector contains `value`. Takes linear time.
            fn contains / try_contains(&self, value: &T) -> bool where [T: PartialEq] {
                Ok(self.0.entries()?.any(|(_, bytes)| $crate::key::is_value(&bytes, value)))
            }

            /// Returns the index of the first occurrence of `value`. Takes linear time.
            ///
            $($(#[$index_docs])+)?
            fn index_of / try_index_of(&self, value: &T) -> Option<u64> where [T: PartialEq] {
                let index = self.0.entries()?.position(|(_, it)| $crate::key::is_value(&it, value));
                Ok(index.map(|index| index as u64))
            }
        }
    };
}

pub(crate) use {cell_reads, map_reads, set_reads, vec_reads};
