//! Limits of streams, workers and tickets.

use core::time::Duration;

use super::LINKS;

/// One encoded item. Larger ones are refused at the sender.
pub const ITEM_BYTES: usize = 8 * 1024 * 1024;
/// Bytes at which the taker closes a batch. Small writes are slow: each costs a step of the transport.
pub const BATCH_BYTES: u32 = 64 * 1024;
/// Items of one producer that wait in its lane, unless `with_buffer_size` says otherwise.
pub const BUFFER_ITEMS: usize = 8_192;
/// Bytes that wait in a producer's lane. One item may exceed it when the lane is empty. Enough for a
/// sender on another core not to stop while the loop comes round (0006-hot-path).
pub const LANE_BYTES: usize = 512 * 1024;
/// Items that a producer keeps: not yet sent to the slowest consumer, and the tail for resuming. By
/// whole batches, so up to one batch more.
pub const TAIL_ITEMS: u64 = 128 * 1024;
/// Bytes that a producer keeps, as [`TAIL_ITEMS`] counts them.
pub const TAIL_BYTES: u64 = 4 * 1024 * 1024;
/// Items that a consumer lets each producer send ahead of what the application took.
pub const WINDOW_ITEMS: u64 = 32 * 1024;
/// Bytes that a consumer lets each producer send ahead; with half of it free, one larger item.
pub const WINDOW_BYTES: u64 = 2 * 1024 * 1024;
/// Items that a consumer may let a producer send ahead. What is really under way is bounded by
/// [`CHANNEL_DEBT`](super::CHANNEL_DEBT); this only keeps sums far from overflow.
pub const GRANT_ITEMS: u64 = 1 << 24;
/// Bytes that a consumer may let a producer send ahead; see [`GRANT_ITEMS`].
pub const GRANT_BYTES: u64 = 1 << 30;
/// Unconfirmed items that a worker of a shared stream takes from each producer, unless it says otherwise: enough to
/// hide the way there and back, and few enough that others get the rest.
pub const WORKER_JOBS: u64 = 16;
/// The most unconfirmed items that a worker may ask for.
pub const WORKER_JOBS_MAX: u64 = 4_096;
/// Unconfirmed items of one producer that all workers of one name have together. Beyond it, new items wait in the log.
pub const JOBS: usize = 64 * 1024;
/// Payload bytes of these items. A worker that has none gets one in any case.
pub const JOBS_BYTES: u64 = 16 * 1024 * 1024;
/// Wait before an item is handed out for the third time; doubles up to [`JOB_AGAIN_MAX`], since an item that
/// nobody does is probably to blame.
pub const JOB_AGAIN_MIN: Duration = Duration::from_millis(50);
/// Longest wait before an item that came back is handed out again.
pub const JOB_AGAIN_MAX: Duration = Duration::from_secs(10);
/// Time without an acknowledgement after which a worker is asked to release the jobs that it has not started.
pub const JOB_RECALL: Duration = Duration::from_secs(5);
/// Shortest time between two checks for stalled workers. A check visits every worker of a name.
pub const JOB_CHECK: Duration = Duration::from_secs(1);
/// Workers that may be lost with a job before the job is delivered in isolation.
pub const JOB_LOSSES: u32 = 2;
/// Workers that may be lost with a job before a loss counts against it even if other jobs were running beside it.
pub const JOB_LOSSES_MAX: u32 = 5;
/// Longest time for which a node gets no other job while it has an isolated one. A worker that collects a batch
/// before it confirms anything would otherwise wait for ever.
pub const JOB_ISOLATION: Duration = Duration::from_secs(30);
/// Time after which a worker that takes no jobs no longer keeps a job that all others cannot decode from becoming a dead
/// letter.
pub const JOB_DECODE_WAIT: Duration = Duration::from_secs(30);
/// Delivery limit of a producer that has a dead-letter sink and sets no limit.
pub const JOB_DELIVERIES: u32 = 5;
/// Names of workers that one producer keeps apart.
pub const CREWS: usize = 64;
/// Bytes of such a name.
pub const CREW_NAME: usize = 64;
/// How long a producer waits for the workers of a name when all have gone. Later, items that leave its tail are missed.
pub const CREW_AWAY: Duration = Duration::from_secs(60);
/// A consumer that keeps its window full for longer than this is cut off (`STREAM_TOO_SLOW`).
pub const LAG_TIMEOUT: Duration = Duration::from_secs(5);
/// Shortest wait of a refused consumer, whatever its back-off says: it must not spin.
pub const RESUBSCRIBE_FLOOR: Duration = Duration::from_millis(1);
/// First wait of a refused consumer; doubles up to [`RESUBSCRIBE_MAX`].
pub const RESUBSCRIBE_MIN: Duration = Duration::from_millis(50);
/// Longest wait of a refused consumer.
pub const RESUBSCRIBE_MAX: Duration = Duration::from_secs(1);
/// Time from the opening of a stream channel to the producer's answer.
pub const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Producers that left, of whom a consumer remembers where they stopped.
pub const REMEMBERED_PRODUCERS: usize = 256;
/// How long a producer expects a consumer back whose link was lost, if it closes or its host waits for
/// arrivals: a redial, and what a lossy path adds to it.
pub const RETURN: Duration = Duration::from_secs(10);
/// Consumers of one producer that are expected back.
pub const ABSENT_CONSUMERS: usize = LINKS;
/// Tickets whose end is remembered by the monotonic clock.
pub const LEASES: usize = 1_024;
/// Time after which tickets that may become good are looked at again.
pub const TICKET_LOOK: Duration = Duration::from_secs(1);
/// Members of its zones that a node keeps links with for the zones' sake. A larger zone works where members are
/// linked for other reasons too.
pub const ZONE_MEMBERS: usize = 256;
/// Streams and groups together that a node says to the members of its zones.
pub const HIDDEN_ITEMS: usize = 4_096;
/// Costly checks of tickets, such as of signatures, that one peer may cause at once.
pub const TICKET_CHECKS: u32 = 64;
/// Time in which a peer may cause as many checks of tickets again.
pub const TICKET_CHECKS_AGAIN: Duration = Duration::from_secs(8);
/// Peers of whom a node logs that their stream has the same type name, but is another one.
pub const NAMESAKES_TOLD: usize = 256;
/// Time that the end of a node gives to the delivery of what its producers accepted, unless it says
/// otherwise. A consumer that stands still for as long is cut off in any case ([`LAG_TIMEOUT`]).
pub const DELIVERY: Duration = Duration::from_secs(5);
/// Local producers and consumers, each.
pub const STREAMS: usize = 16_384;
/// Reports of streams that a host has not taken. A host that takes them after each step has a few.
pub const STREAM_REPORTS: usize = 1_024;
/// Spans of traces that one producer, consumer or member of a group keeps; older items and commands go without.
pub const SPANS_KEPT: usize = 16_384;
/// Spans of traces in one frame.
pub const SPANS_PER_FRAME: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    /// A window that a tail cannot hold would make resuming without a gap impossible.
    #[test]
    fn the_tail_holds_a_window() {
        const { assert!(TAIL_ITEMS >= 2 * WINDOW_ITEMS && TAIL_BYTES >= 2 * WINDOW_BYTES) };
    }
}
