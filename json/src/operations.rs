//! The table of operations. The service checks arguments against it, and tools describe it.

use std::{fmt, time::Duration};

use serde::{Deserialize, Serialize};

/// The time for which a client keeps a lock without renewing it, unless `lock` says otherwise.
pub(crate) const LOCK_TTL: Duration = Duration::from_secs(10);

/// What a name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Kind {
    /// A `Map`.
    Map,
    /// A `Set`.
    Set,
    /// A `Vec`.
    Vec,
    /// A `Cell`.
    Cell,
    /// A `Once`.
    Once,
    /// A `Counter`.
    Counter,
    /// A `PriorityQueue`.
    PriorityQueue,
    /// A job `Queue`.
    Queue,
    /// A `Log`.
    Log,
    /// A `Lock`.
    Lock,
    /// An `eventual::Map`.
    EventualMap,
    /// An `eventual::Set`.
    EventualSet,
    /// An `eventual::Vec`.
    EventualVec,
    /// An `eventual::Cell`.
    EventualCell,
    /// An `eventual::Counter`.
    EventualCounter,
    /// A stream's producer, its consumers, or both.
    Stream,
    /// A function.
    Function,
    /// The list of the names that are [created at run time](crate::Api::with_store).
    Names,
    /// A kind of a later version of mosaik.
    #[serde(other)]
    Other,
}

/// An operation of one [`Kind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Operation {
    /// The name, such as `get`. It alone determines `writes` and `streams`.
    pub name: &'static str,
    /// What the operation does, in one sentence.
    pub summary: &'static str,
    /// True if it needs the writers' audience, and false if the readers'.
    pub writes: bool,
    /// True if it responds with any number of lines, and false if with exactly one.
    pub streams: bool,
    /// All arguments that it accepts.
    pub arguments: &'static [Argument],
}

/// An argument of an [`Operation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Argument {
    /// The name of the field.
    pub name: &'static str,
    /// Its JSON type.
    pub ty: ArgumentType,
    /// True if every request needs it. One of two alternatives, such as `key` and `key_text`, is not.
    pub required: bool,
}

/// The JSON type of an [`Argument`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ArgumentType {
    /// The JSON form of one of the service's types.
    Json,
    /// `true` or `false`.
    Bool,
    /// A `u64`.
    Unsigned,
    /// An `i64`.
    Signed,
    /// A string.
    String,
    /// An array of objects, as `list` returns them.
    Entries,
    /// An array of the service's values.
    Values,
    /// An array of the conditions of a transaction.
    Conditions,
    /// An array of the writes of a transaction.
    Steps,
}

impl Kind {
    /// All kinds but [`Other`](Self::Other).
    pub const ALL: &[Self] = &[
        Self::Map,
        Self::Set,
        Self::Vec,
        Self::Cell,
        Self::Once,
        Self::Counter,
        Self::PriorityQueue,
        Self::Queue,
        Self::Log,
        Self::Lock,
        Self::EventualMap,
        Self::EventualSet,
        Self::EventualVec,
        Self::EventualCell,
        Self::EventualCounter,
        Self::Stream,
        Self::Function,
        Self::Names,
    ];

    /// Returns the operations of a writer handle of this kind.
    pub const fn operations(self) -> &'static [Operation] {
        match self {
            Self::Map => &[
                GET, LIST_FROM, KEY_WATCH, TTL, MAP_PUT, MAP_DEL, DEL_PREFIX, MAP_TOUCH, CLEAR, TXN,
            ],
            Self::Set => {
                &[GET, LIST_FROM, KEY_WATCH, TTL, SET_PUT, DEL, DEL_PREFIX, TOUCH, CLEAR, TXN]
            }
            Self::Vec => &[GET, LIST, WATCH, VEC_PUSH, VEC_PUT, DEL, VEC_POP, CLEAR, TXN],
            Self::Cell => &[VALUE_GET, WATCH, CELL_PUT, CELL_DEL, TXN],
            Self::Once => &[VALUE_GET, WATCH, VALUE_PUT],
            Self::Counter => &[VALUE_GET, WATCH, ADD, TXN],
            Self::PriorityQueue => &[GET, LIST, WATCH, RANKED_PUT, DEL, RANKED_POP, CLEAR],
            Self::Queue => QUEUE,
            Self::Log => &[READ, LAG, APPEND, CLEAR, TXN],
            Self::Lock => &[VALUE_GET, LOCK, RENEW, UNLOCK, TXN],
            Self::EventualMap => {
                &[GET, LIST_FROM, EVENTUAL_KEY_WATCH, EVENTUAL_MAP_PUT, DEL, DEL_PREFIX, CLEAR]
            }
            Self::EventualSet => {
                &[GET, LIST_FROM, EVENTUAL_KEY_WATCH, EVENTUAL_SET_PUT, DEL, DEL_PREFIX, CLEAR]
            }
            Self::EventualVec => &[GET, LIST, EVENTUAL_WATCH, VEC_PUSH, VEC_PUT, DEL, CLEAR],
            Self::EventualCell => &[VALUE_GET, EVENTUAL_WATCH, VALUE_PUT, VALUE_DEL],
            Self::EventualCounter => &[VALUE_GET, EVENTUAL_WATCH, ADD],
            Self::Stream => &[TAIL, PUB],
            Self::Function => &[CALL],
            Self::Names => &[CREATE, DROP],
            Self::Other => &[],
        }
    }

    /// Returns the operation with this name, if this kind has it.
    pub fn operation(self, name: &str) -> Option<&'static Operation> {
        self.operations().iter().find(|operation| operation.name == name)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let json = serde_json::to_string(self).map_err(|_| fmt::Error)?;
        f.pad(json.trim_matches('"'))
    }
}

impl Operation {
    /// Returns an operation with this name, of the first kind that has one.
    pub fn find(name: &str) -> Option<&'static Self> {
        Kind::ALL.iter().find_map(|kind| kind.operation(name))
    }
}

/// Defines operations as `CONSTANT = access name(arguments) summary`.
macro_rules! operations {
    ($($constant:ident = $access:ident $name:ident($($argument:tt: $ty:ident $(= $required:ident)?),*) $summary:literal;)*) => {$(
        const $constant: Operation = Operation {
            name: stringify!($name),
            summary: $summary,
            writes: matches!(Access::$access, Access::Write),
            streams: matches!(Access::$access, Access::Stream),
            arguments: &[$(Argument {
                name: stringify!($argument),
                ty: ArgumentType::$ty,
                required: !concat!($(stringify!($required))?).is_empty(),
            }),*],
        };
    )*};
}

enum Access {
    Read,
    Stream,
    Write,
}

const QUEUE: &[Operation] = &[
    STATS,
    DEAD_LETTERS,
    JOBS,
    PUSH,
    TAKE,
    CONFIRM,
    RELEASE,
    REJECT,
    EXTEND,
    REVIVE,
    REMOVE,
    POSTPONE,
    REPLACE,
    PAUSE,
    RESUME,
    PURGE,
    TXN,
];

operations! {
    GET = Read get(key: Json, key_text: String, stale: Bool) "Reads the value of a key.";
    LIST = Stream list(limit: Unsigned, stale: Bool) "Reads a snapshot of the entries.";
    LIST_FROM = Stream list(from: Json, from_text: String, prefix: String, limit: Unsigned, stale: Bool)
        "Reads a snapshot of the entries, in key order.";
    WATCH = Stream watch(since: Unsigned, reset: Bool, stale: Bool) "Follows the changes, one version per line.";
    EVENTUAL_WATCH = Stream watch(reset: Bool, stale: Bool) "Follows the changes.";
    KEY_WATCH = Stream watch(key: Json, key_text: String, prefix: String, since: Unsigned, reset: Bool, stale: Bool)
        "Follows the changes of all keys, of one, or of those with a prefix, one version per line.";
    EVENTUAL_KEY_WATCH = Stream watch(key: Json, key_text: String, prefix: String, reset: Bool, stale: Bool)
        "Follows the changes of all keys, of one, or of those with a prefix.";
    TTL = Read ttl(key: Json, key_text: String, stale: Bool) "Reads the TTL of a key, and what is left of it.";
    MAP_PUT = Write put(key: Json, key_text: String, value: Json, ttl_ms: Unsigned, if: Json, if_absent: Bool,
        if_version: Unsigned, entries: Entries, dry_run: Bool) "Writes one entry, or several atomically.";
    SET_PUT = Write put(key: Json, key_text: String, ttl_ms: Unsigned, if_absent: Bool, entries: Entries,
        dry_run: Bool) "Adds one element, or several atomically.";
    EVENTUAL_MAP_PUT = Write put(key: Json, key_text: String, value: Json, entries: Entries, dry_run: Bool)
        "Writes one entry, or several atomically.";
    EVENTUAL_SET_PUT = Write put(key: Json, key_text: String, entries: Entries, dry_run: Bool)
        "Adds one element, or several atomically.";
    RANKED_PUT = Write put(key: Json, key_text: String, priority: Json, value: Json, entries: Entries, dry_run: Bool)
        "Writes one entry, or several atomically.";
    DEL = Write del(key: Json, key_text: String) "Removes a key.";
    MAP_DEL = Write del(key: Json, key_text: String, if: Json, if_version: Unsigned) "Removes a key.";
    DEL_PREFIX = Write del_prefix(prefix: String = required, limit: Unsigned) "Removes the keys with a prefix.";
    CLEAR = Write clear() "Removes all entries.";
    MAP_TOUCH = Write touch(key: Json, key_text: String, if: Json, if_version: Unsigned) "Restarts the TTL of a key.";
    TOUCH = Write touch(key: Json, key_text: String) "Restarts the TTL of a key.";
    RANKED_POP = Write pop(min: Bool) "Removes and returns the entry with the highest or the lowest priority.";

    VEC_PUSH = Write push(value: Json, values: Values, front: Bool, dry_run: Bool) "Appends or prepends values.";
    VEC_PUT = Write put(entries: Entries = required, dry_run: Bool) "Appends the entries of an export.";
    VEC_POP = Write pop(front: Bool) "Removes and returns the last or the first value.";

    VALUE_GET = Read get(stale: Bool) "Reads the value.";
    VALUE_PUT = Write put(value: Json = required, dry_run: Bool) "Writes the value.";
    VALUE_DEL = Write del() "Removes the value.";
    CELL_PUT = Write put(value: Json = required, if: Json, if_absent: Bool, dry_run: Bool) "Writes the value.";
    CELL_DEL = Write del(if: Json) "Removes the value.";
    ADD = Write add(value: Signed, dry_run: Bool) "Adds a number, by default 1.";

    LOCK = Write lock(ttl_ms: Unsigned, wait_ms: Unsigned)
        "Takes the lock, which is released unless it is renewed within the TTL, and returns its fencing token.";
    RENEW = Write renew(token: Unsigned = required) "Restarts the TTL of a lock that is held.";
    UNLOCK = Write unlock(token: Unsigned = required) "Releases the lock.";
    TXN = Write txn(if: Conditions, then: Steps = required, dry_run: Bool)
        "Writes to collections of the same store atomically, if all conditions hold.";

    STATS = Read stats(stale: Bool) "Counts the jobs and workers.";
    DEAD_LETTERS = Stream dead_letters(limit: Unsigned, stale: Bool) "Lists the jobs that have failed for good.";
    PUSH = Write push(value: Json, values: Values, delay_ms: Unsigned, order_key: String, once: String, dry_run: Bool)
        "Adds one job, or several atomically.";
    TAKE = Write take(timeout_ms: Unsigned, wait_ms: Unsigned)
        "Takes a job, which is delivered again unless it is confirmed within the timeout.";
    CONFIRM = Write confirm(receipt: String = required) "Removes a job that was processed.";
    RELEASE = Write release(receipt: String = required, delay_ms: Unsigned) "Returns a job for a retry.";
    REJECT = Write reject(receipt: String = required, reason: String) "Makes a job a dead letter.";
    EXTEND = Write extend(receipt: String = required, timeout_ms: Unsigned = required) "Restarts the timeout of a job.";
    REVIVE = Write revive(id: Unsigned = required) "Pushes a dead letter again.";
    REMOVE = Write remove(id: Unsigned = required) "Removes a job in any state.";
    JOBS = Stream jobs(state: String, after: Unsigned, limit: Unsigned, stale: Bool) "Lists a page of jobs, by ascending id.";
    POSTPONE = Write postpone(receipt: String = required, delay_ms: Unsigned = required)
        "Returns a job without counting its delivery.";
    REPLACE = Write replace(value: Json = required, once: String = required, delay_ms: Unsigned, order_key: String, dry_run: Bool)
        "Adds a job in place of the one with its key.";
    PAUSE = Write pause() "Stops the assignment of jobs.";
    RESUME = Write resume() "Ends a pause.";
    PURGE = Write purge(state: String = required) "Removes the jobs in one state, or all.";

    READ = Stream read(after: Unsigned, follow: Bool, limit: Unsigned, stale: Bool) "Reads the entries after an offset.";
    LAG = Read lag(after: Unsigned, stale: Bool) "Counts the entries after an offset.";
    APPEND = Write append(value: Json, values: Values, dry_run: Bool) "Appends one value, or several atomically.";

    TAIL = Stream tail() "Follows the items of the stream.";
    PUB = Write pub(value: Json, values: Values, dry_run: Bool) "Sends items, and waits until the consumers have them.";
    CALL = Write call(value: Json, once: String) "Calls the function.";

    CREATE = Write create(name: String = required, kind: String = required, max_bytes: Unsigned)
        "Creates a map, queue, log, lock or topic, unless it exists. A log keeps `max_bytes`.";
    DROP = Write drop(name: String = required) "Removes a name that was created, with all its data.";
}
