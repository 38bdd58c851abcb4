//! Makes the compiler explain a write on a reader.
//!
//! Without a method of the name, rustc reports an unknown method, and suggests a similar read. So each
//! reader has the names of its writer's methods, under a bound that never holds. rustc then prints
//! the bound's message, and otherwise resolves calls as if these methods did not exist.

use crate::{
    Cell, Counter, Key, Lock, Log, Map, Once, OrderedKey, PriorityQueue, Queue, Set, Store, Value,
    Vec, eventual,
};

/// No type implements this.
#[diagnostic::on_unimplemented(
    message = "this handle is a reader, and only a writer has this method",
    label = "needs a writer",
    note = "open the collection, or its store, with `new` instead of `reader`; after `collection!`, \
            call `writer` instead of `reader`, and use the type `WriterOf`"
)]
#[expect(unnameable_types, reason = "it appears only in the compiler's messages")]
pub trait Writer {}

macro_rules! writers_only {
    ($([$($generics:tt)*] $reader:ty => $($method:ident)*;)*) => {$(
        #[doc(hidden)]
        impl<$($generics)*> $reader where for<'a> Self: Writer {
            $(#[doc(hidden)] pub const fn $method(&self) {})*
        }
    )*};
}

writers_only! {
    [T: Value] Cell<T, false> => write set compare_exchange clear delete;
    [] Counter<false> => add delete;
    [] Lock<false> => lock try_lock delete;
    [T: Value] Log<T, false> => append extend trim set_max_bytes delete;
    [K: Key, V: Value] Map<K, V, false> => insert extend insert_for insert_ephemeral touch touch_if
        transact remove remove_many compare_exchange compare_exchange_version enable_versions clear
        delete;
    [T: Value] Once<T, false> => write set delete;
    [P: OrderedKey, K: Key, V: Value, const CAP: u64] PriorityQueue<P, K, V, CAP, false> => insert
        extend update_priority update_value compare_exchange_value remove remove_keys remove_range
        pop_min pop_max clear delete;
    [T: Value] Queue<T, false> => push push_many worker revive remove schedule pause resume replace
        purge delete;
    [T: Key] Set<T, false> => insert extend insert_for insert_ephemeral touch remove remove_many clear
        delete;
    [] Store<false> => transact delete_collection delete;
    [T: Value] Vec<T, false> => push_back push_front extend insert swap pop_back pop_front remove
        truncate clear delete;
    [T: Value] eventual::Cell<T, false> => write set clear;
    [] eventual::Counter<false> => add;
    [K: Key, V: Value] eventual::Map<K, V, false> => insert extend remove remove_many clear;
    [T: Key] eventual::Set<T, false> => insert extend remove remove_many clear;
    [T: Value] eventual::Vec<T, false> => push_back push_front extend insert remove remove_item
        remove_items replace_item truncate clear;
}
