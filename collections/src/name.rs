//! Recovers the text from an `impl Into<StoreId>` argument.
//!
//! The conversion hashes the text. The released constructors have no other bound on the argument, not
//! even `'static`, which rules out both a helper trait and `Any`.

use std::{any::TypeId, marker::PhantomData, ptr};

/// The text of `value`, if it is a `&str`, a `String` or a `&String`.
pub(crate) fn text_of<T>(value: &T) -> Option<&str> {
    let (id, value) = (erased_type_id::<T>(), ptr::from_ref(value));
    // SAFETY: in each branch `T` is the target type, up to the lifetime of the reference. That lifetime
    // outlives the borrow of `value`, to which the signature limits the result.
    unsafe {
        if id == TypeId::of::<&str>() {
            Some(*value.cast::<&str>())
        } else if id == TypeId::of::<String>() {
            Some((*value.cast::<String>()).as_str())
        } else if id == TypeId::of::<&String>() {
            Some((*value.cast::<&String>()).as_str())
        } else {
            None
        }
    }
}

/// The id of `T` with all lifetimes replaced by `'static`. This is the technique of the `typeid` crate.
fn erased_type_id<T>() -> TypeId {
    trait Erased {
        fn id(&self) -> TypeId
        where
            Self: 'static;
    }

    impl<T> Erased for PhantomData<T> {
        fn id(&self) -> TypeId
        where
            Self: 'static,
        {
            TypeId::of::<T>()
        }
    }

    let marker = PhantomData::<T>;
    // SAFETY: only the lifetime bound changes. The marker holds no data, and `id` reads none.
    unsafe { std::mem::transmute::<&dyn Erased, &(dyn Erased + 'static)>(&marker) }.id()
}
