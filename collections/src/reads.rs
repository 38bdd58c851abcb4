//! Generates the plain and the `try_` form of each read from one body (COL-54).
//!
//! A body fails only if the replica has never loaded, or an entry does not decode. The plain form then
//! panics, after the body has released its locks. The `try_` form also reports a replica that is no
//! longer usable.

use mosaik_driver::groups::Blocked;

use crate::{ReadError, Undecodable};

/// Defines reads that return one result.
macro_rules! reads {
    ($(
        $(#[$docs:meta])*
        fn $name:ident / $try_name:ident $([$($generics:tt)*])? (&$this:ident $(, $arg:ident: $type:ty)*)
            -> $result:ty $(where [$($bounds:tt)*])? { $($body:tt)* }
    )*) => {$(
        $(#[$docs])*
        ///
        /// # Panics
        /// If the replica has never loaded (see [`open`](Self::open)), or an entry to return does not decode.
        #[doc = concat!("[`", stringify!($try_name), "`](Self::", stringify!($try_name), ") returns an error instead.")]
        #[must_use]
        #[track_caller]
        pub fn $name $(<$($generics)*>)? (&$this $(, $arg: $type)*) -> $result $(where $($bounds)*)? {
            let read = || -> Result<$result, $crate::ReadError> { $($body)* };
            $crate::reads::or_panic(read(), stringify!($name))
        }

        #[doc = concat!("Like [`", stringify!($name), "`](Self::", stringify!($name), "), but does not panic.")]
        ///
        /// # Errors
        /// [`ReadError`](crate::ReadError) if the replica is not loaded or is unavailable, or an entry to
        /// return does not decode.
        pub fn $try_name $(<$($generics)*>)? (&$this $(, $arg: $type)*)
            -> Result<$result, $crate::ReadError> $(where $($bounds)*)?
        {
            let read = || -> Result<$result, $crate::ReadError> { $($body)* };
            read().and_then(|result| $this.0.available().map(|()| result))
        }
    )*};
}

/// Defines reads that return an iterator. A body returns one that decodes the entries of a snapshot.
macro_rules! iterators {
    ($(
        $(#[$docs:meta])*
        fn $name:ident / $try_name:ident $([$($generics:tt)*])? (&$this:ident $(, $arg:ident: $type:ty)*)
            -> impl $kind:ident<Item = $item:ty> + use<$($captured:ident),*>
            $(where [$($bounds:tt)*])? { $($body:tt)* }
    )*) => {$(
        $(#[$docs])*
        ///
        /// # Panics
        /// If the replica has never loaded (see [`open`](Self::open)), or when the iterator reaches an entry that does
        /// not decode.
        #[doc = concat!("[`", stringify!($try_name), "`](Self::", stringify!($try_name), ") yields an error instead.")]
        #[track_caller]
        pub fn $name $(<$($generics)*>)? (&$this $(, $arg: $type)*)
            -> impl $kind<Item = $item> + use<$($captured),*> $(where $($bounds)*)?
        {
            let read = || -> Result<_, $crate::ReadError> { $($body)* };
            $crate::reads::or_panic(read(), stringify!($name))
                .map(|entry| $crate::reads::or_panic(entry, stringify!($name)))
        }

        #[doc = concat!("Like [`", stringify!($name), "`](Self::", stringify!($name), "), but does not panic.")]
        /// It yields an error for each entry that does not decode, and only an error if the replica is not
        /// loaded or is unavailable.
        pub fn $try_name $(<$($generics)*>)? (&$this $(, $arg: $type)*)
            -> impl $kind<Item = Result<$item, $crate::ReadError>> + use<$($captured),*>
            $(where $($bounds)*)?
        {
            let read = || -> Result<_, $crate::ReadError> { $($body)* };
            $crate::reads::with_errors(read().and_then(|all| $this.0.available().map(|()| all)))
        }
    )*};
}

/// Defines `is_empty`, which compares the result of a read or of its `try_` form with `$empty`.
macro_rules! is_empty {
    ($(#[$docs:meta])* $read:ident / $try_read:ident == $empty:expr) => {
        $(#[$docs])*
        ///
        /// A reader without stored data is empty until it has loaded.
        ///
        /// # Panics
        /// If any other replica has never loaded (see [`open`](Self::open)). [`try_is_empty`](Self::try_is_empty)
        /// returns an error for both.
        #[must_use]
        #[track_caller]
        pub fn is_empty(&self) -> bool {
            !IS_WRITER && self.0.is_blank() || self.$read() == $empty
        }

        /// Like [`is_empty`](Self::is_empty), but does not panic.
        ///
        /// # Errors
        /// [`ReadError`](crate::ReadError) if the replica is not loaded or is unavailable.
        pub fn try_is_empty(&self) -> Result<bool, $crate::ReadError> {
            Ok(self.$try_read()? == $empty)
        }
    };
}

pub(crate) use {is_empty, iterators, reads};

/// Returns the result of the plain form of the read `name`.
#[inline]
#[track_caller]
pub(crate) fn or_panic<T>(read: Result<T, impl Into<ReadError>>, name: &str) -> T {
    match read {
        Ok(result) => result,
        Err(error) => fail(&error.into(), name),
    }
}

#[cold]
#[track_caller]
pub(crate) fn fail(error: &ReadError, name: &str) -> ! {
    match error {
        ReadError::Undecodable(why) => {
            panic!("`{name}` failed: {why}. Call `try_{name}` to handle such an entry")
        }
        ReadError::Unavailable(Blocked::Loading) => panic!(
            "`{name}` was called on a collection that has not loaded, so its content is unknown. \
             Await `open` in place of `new`, or `when().loaded()`, or call `try_{name}`"
        ),
        error => {
            panic!("`{name}` failed: {error}. `open` and `try_{name}` return that as an error")
        }
    }
}

/// Yields the entries, or else the reason why there are none.
pub(crate) fn with_errors<T, I: Iterator<Item = Result<T, Undecodable>>>(
    entries: Result<I, ReadError>,
) -> Tried<T, I> {
    let (entries, error) = match entries {
        Ok(entries) => (Some(entries), None),
        Err(error) => (None, Some(Err(error))),
    };
    let widen: Widen<T> = |entry| Ok(entry?);
    entries.into_iter().flatten().map(widen).chain(error)
}

// An opaque type could not be double-ended only if the entries are.
type Tried<T, I> = std::iter::Chain<
    std::iter::Map<std::iter::Flatten<std::option::IntoIter<I>>, Widen<T>>,
    std::option::IntoIter<Result<T, ReadError>>,
>;
type Widen<T> = fn(Result<T, Undecodable>) -> Result<T, ReadError>;
