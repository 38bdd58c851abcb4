//! Includes the production files of `driver/src/sync` and `os/src/watch.rs`, compiled against loom's primitives.

#[path = "../../../driver/src/sync/broadcast.rs"]
pub(crate) mod broadcast;
mod budget;
#[path = "../../../driver/src/sync/buffer_pool.rs"]
mod buffer_pool;
#[path = "../../../driver/src/sync/inbox.rs"]
pub(crate) mod inbox;
#[path = "../../../driver/src/sync/multipart_result.rs"]
pub(crate) mod multipart_result;
pub(crate) mod primitives;
#[path = "../../../driver/src/sync/receive_queue.rs"]
pub(crate) mod receive_queue;
#[path = "../../../driver/src/sync/reply.rs"]
pub(crate) mod reply;
#[path = "../../../driver/src/sync/send_memory.rs"]
pub(crate) mod send_memory;
#[path = "../../../driver/src/sync/send_queue.rs"]
pub(crate) mod send_queue;
#[path = "../../../os/src/watch.rs"]
pub(crate) mod watch;
