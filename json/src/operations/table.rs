//! The operations of each kind, with their arguments.

use super::{Argument, ArgumentType, Kind, Operation, Verb, subsets};

/// Defines [`of`] from the subsets that the handlers of each kind take. It compiles only if each
/// variant has an operation with its verb.
macro_rules! kinds {
    ($($kind:ident: $($subset:ident { $($variant:ident: $operation:ident),* }),*;)*) => {
        pub(super) const fn of(kind: Kind) -> &'static [Operation] {
            match kind {
                $(Kind::$kind => &[$($($operation),*),*],)*
                Kind::Other => &[],
            }
        }

        $($(
            const _: fn(subsets::$subset) = |verb| match verb {
                $(subsets::$subset::$variant => (),)*
            };
            $(const _: () = assert!(matches!($operation.verb, Verb::$variant));)*
        )*)*
    };
}

/// Defines operations as `CONSTANT = Verb(arguments) summary`.
macro_rules! operations {
    ($($constant:ident = $verb:ident($($argument:tt: $ty:ident $(= $required:ident)?),*) $summary:literal;)*) => {$(
        const $constant: Operation = Operation {
            verb: Verb::$verb,
            summary: $summary,
            arguments: &[$(Argument {
                name: stringify!($argument),
                ty: ArgumentType::$ty,
                required: !concat!($(stringify!($required))?).is_empty(),
            }),*],
        };
    )*};
}

kinds! {
    Map:
        MapRead { Get: MAP_GET, List: LIST_FROM, Watch: KEY_WATCH, Ttl: TTL },
        MapWrite { Put: MAP_PUT, Del: MAP_DEL, DelPrefix: DEL_PREFIX, Touch: MAP_TOUCH, Clear: CLEAR },
        StoreWrite { Txn: TXN };
    Set:
        MapRead { Get: GET, List: LIST_FROM, Watch: KEY_WATCH, Ttl: TTL },
        MapWrite { Put: SET_PUT, Del: DEL, DelPrefix: DEL_PREFIX, Touch: TOUCH, Clear: CLEAR },
        StoreWrite { Txn: TXN };
    Vec:
        EntryRead { Get: GET, List: LIST, Watch: WATCH },
        VecWrite { Push: VEC_PUSH, Put: VEC_PUT, Del: DEL, Pop: VEC_POP, Clear: CLEAR },
        StoreWrite { Txn: TXN };
    Cell:
        ValueRead { Get: VALUE_GET, Watch: WATCH },
        CellWrite { Put: CELL_PUT, Del: CELL_DEL },
        StoreWrite { Txn: TXN };
    Once:
        ValueRead { Get: VALUE_GET, Watch: WATCH },
        OnceWrite { Put: VALUE_PUT };
    Counter:
        ValueRead { Get: VALUE_GET, Watch: WATCH },
        CounterWrite { Add: ADD },
        StoreWrite { Txn: TXN };
    PriorityQueue:
        EntryRead { Get: GET, List: LIST, Watch: WATCH },
        RankedWrite { Put: RANKED_PUT, Del: DEL, Pop: RANKED_POP, Clear: CLEAR };
    Queue:
        QueueRead { Stats: STATS, DeadLetters: DEAD_LETTERS, Jobs: JOBS, Watch: DEAD_WATCH },
        QueueWrite {
            Push: PUSH, Take: TAKE, Confirm: CONFIRM, Release: RELEASE, Reject: REJECT,
            Extend: EXTEND, Revive: REVIVE, Remove: REMOVE, Postpone: POSTPONE, Replace: REPLACE,
            Pause: PAUSE, Resume: RESUME, Purge: PURGE
        },
        StoreWrite { Txn: TXN };
    Log:
        LogRead { Read: READ, Lag: LAG },
        LogWrite { Append: APPEND, Clear: CLEAR },
        StoreWrite { Txn: TXN };
    Lock:
        LockRead { Get: VALUE_GET },
        LockWrite { Lock: LOCK, Renew: RENEW, Unlock: UNLOCK },
        StoreWrite { Txn: TXN };
    EventualMap:
        EntryRead { Get: GET, List: LIST_FROM, Watch: EVENTUAL_KEY_WATCH },
        EventualMapWrite { Put: EVENTUAL_MAP_PUT, Del: DEL, DelPrefix: DEL_PREFIX, Clear: CLEAR };
    EventualSet:
        EntryRead { Get: GET, List: LIST_FROM, Watch: EVENTUAL_KEY_WATCH },
        EventualMapWrite { Put: EVENTUAL_SET_PUT, Del: DEL, DelPrefix: DEL_PREFIX, Clear: CLEAR };
    EventualVec:
        EntryRead { Get: GET, List: LIST, Watch: EVENTUAL_WATCH },
        EventualVecWrite { Push: VEC_PUSH, Put: VEC_PUT, Del: DEL, Clear: CLEAR };
    EventualCell:
        ValueRead { Get: VALUE_GET, Watch: EVENTUAL_WATCH },
        CellWrite { Put: VALUE_PUT, Del: VALUE_DEL };
    EventualCounter:
        ValueRead { Get: VALUE_GET, Watch: EVENTUAL_WATCH },
        CounterWrite { Add: ADD };
    Stream:
        StreamRead { Tail: TAIL },
        StreamWrite { Pub: PUB };
    Function:
        FunctionWrite { Call: CALL };
    Names:
        NamesWrite { Create: CREATE, Drop: DROP };
}

operations! {
    GET = Get(key: Json, key_text: String, stale: Bool) "Reads the value of a key.";
    MAP_GET = Get(key: Json, key_text: String, stale: Bool, with_version: Bool) "Reads the value of a key.";
    LIST = List(limit: Unsigned, stale: Bool) "Reads a snapshot of the entries.";
    LIST_FROM = List(from: Json, from_text: String, to: Json, to_text: String, prefix: String, reverse: Bool,
        limit: Unsigned, stale: Bool) "Reads a snapshot of the entries, in key order. It includes `from`, but not `to`.";
    WATCH = Watch(since: Unsigned, reset: Bool, stale: Bool) "Follows the changes, one version per line.";
    EVENTUAL_WATCH = Watch(reset: Bool, stale: Bool) "Follows the changes.";
    KEY_WATCH = Watch(key: Json, key_text: String, prefix: String, since: Unsigned, reset: Bool, stale: Bool)
        "Follows the changes of all keys, of one, or of those with a prefix, one version per line.";
    EVENTUAL_KEY_WATCH = Watch(key: Json, key_text: String, prefix: String, reset: Bool, stale: Bool)
        "Follows the changes of all keys, of one, or of those with a prefix.";
    TTL = Ttl(key: Json, key_text: String, stale: Bool) "Reads the TTL of a key, and what is left of it.";
    MAP_PUT = Put(key: Json, key_text: String, value: Json, ttl_ms: Unsigned, if: Json, if_absent: Bool,
        if_version: Unsigned, entries: Entries, dry_run: Bool) "Writes one entry, or several atomically.";
    SET_PUT = Put(key: Json, key_text: String, ttl_ms: Unsigned, if_absent: Bool, entries: Entries,
        dry_run: Bool) "Adds one element, or several atomically.";
    EVENTUAL_MAP_PUT = Put(key: Json, key_text: String, value: Json, entries: Entries, dry_run: Bool)
        "Writes one entry, or several atomically.";
    EVENTUAL_SET_PUT = Put(key: Json, key_text: String, entries: Entries, dry_run: Bool)
        "Adds one element, or several atomically.";
    RANKED_PUT = Put(key: Json, key_text: String, priority: Json, value: Json, entries: Entries, dry_run: Bool)
        "Writes one entry, or several atomically.";
    DEL = Del(key: Json, key_text: String) "Removes a key.";
    MAP_DEL = Del(key: Json, key_text: String, if: Json, if_version: Unsigned) "Removes a key.";
    DEL_PREFIX = DelPrefix(prefix: String = required, limit: Unsigned) "Removes the keys with a prefix.";
    CLEAR = Clear() "Removes all entries.";
    MAP_TOUCH = Touch(key: Json, key_text: String, if: Json, if_version: Unsigned) "Restarts the TTL of a key.";
    TOUCH = Touch(key: Json, key_text: String) "Restarts the TTL of a key.";
    RANKED_POP = Pop(min: Bool) "Removes and returns the entry with the highest or the lowest priority.";

    VEC_PUSH = Push(value: Json, values: Values, front: Bool, dry_run: Bool) "Appends or prepends values.";
    VEC_PUT = Put(entries: Entries = required, dry_run: Bool) "Appends the entries of an export.";
    VEC_POP = Pop(front: Bool) "Removes and returns the last or the first value.";

    VALUE_GET = Get(stale: Bool) "Reads the value.";
    VALUE_PUT = Put(value: Json = required, dry_run: Bool) "Writes the value.";
    VALUE_DEL = Del() "Removes the value.";
    CELL_PUT = Put(value: Json = required, if: Json, if_absent: Bool, dry_run: Bool) "Writes the value.";
    CELL_DEL = Del(if: Json) "Removes the value.";
    ADD = Add(value: Signed, dry_run: Bool) "Adds a number, by default 1.";

    LOCK = Lock(ttl_ms: Unsigned, wait_ms: Unsigned)
        "Takes the lock, which is released unless it is renewed within the TTL, and returns its fencing token.";
    RENEW = Renew(token: Unsigned = required) "Restarts the TTL of a lock that is held.";
    UNLOCK = Unlock(token: Unsigned = required) "Releases the lock.";
    TXN = Txn(if: Conditions, then: Steps = required, dry_run: Bool)
        "Writes to collections of the same store atomically, if all conditions hold.";

    STATS = Stats(stale: Bool) "Counts the jobs and workers.";
    DEAD_LETTERS = DeadLetters(limit: Unsigned, stale: Bool) "Lists the jobs that have failed for good.";
    DEAD_WATCH = Watch(since: Unsigned, reset: Bool, stale: Bool) "Follows the dead letters, one version per line.";
    PUSH = Push(value: Json, values: Values, delay_ms: Unsigned, order_key: String, once: String, dry_run: Bool)
        "Adds one job, or several atomically.";
    TAKE = Take(timeout_ms: Unsigned, wait_ms: Unsigned)
        "Takes a job, which is delivered again unless it is confirmed within the timeout.";
    CONFIRM = Confirm(receipt: String = required) "Removes a job that was processed.";
    RELEASE = Release(receipt: String = required, delay_ms: Unsigned) "Returns a job for a retry.";
    REJECT = Reject(receipt: String = required, reason: String) "Makes a job a dead letter.";
    EXTEND = Extend(receipt: String = required, timeout_ms: Unsigned = required) "Restarts the timeout of a job.";
    REVIVE = Revive(id: Unsigned = required) "Pushes a dead letter again.";
    REMOVE = Remove(id: Unsigned = required) "Removes a job in any state.";
    JOBS = Jobs(state: String, after: Unsigned, limit: Unsigned, stale: Bool) "Lists a page of jobs, by ascending id.";
    POSTPONE = Postpone(receipt: String = required, delay_ms: Unsigned = required)
        "Returns a job without counting its delivery.";
    REPLACE = Replace(value: Json = required, once: String = required, delay_ms: Unsigned, order_key: String, dry_run: Bool)
        "Adds a job in place of the one with its key.";
    PAUSE = Pause() "Stops the assignment of jobs.";
    RESUME = Resume() "Ends a pause.";
    PURGE = Purge(state: String = required) "Removes the jobs in one state, or all.";

    READ = Read(after: Unsigned, follow: Bool, limit: Unsigned, stale: Bool) "Reads the entries after an offset.";
    LAG = Lag(after: Unsigned, stale: Bool) "Counts the entries after an offset.";
    APPEND = Append(value: Json, values: Values, dry_run: Bool) "Appends one value, or several atomically.";

    TAIL = Tail() "Follows the items of the stream.";
    PUB = Pub(value: Json, values: Values, dry_run: Bool) "Sends items, and waits until the consumers have them.";
    CALL = Call(value: Json, once: String) "Calls the function.";

    CREATE = Create(name: String = required, kind: String = required, max_bytes: Unsigned, max_age_ms: Unsigned)
        "Creates a map, queue, log, lock or topic, unless it exists. A log keeps at most `max_bytes` and `max_age_ms`.";
    DROP = Drop(name: String = required) "Removes a name that was created, with all its data.";
}
