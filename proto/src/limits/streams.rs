//! Limits of streams, workers and tickets.

use core::time::Duration;

use super::LINKS;

/// The maximum size in bytes of an encoded item. Larger ones are refused at the sender.
pub const ITEM_BYTES: usize = 8 * 1024 * 1024;
/// The size in bytes at which a batch is closed. Small writes are slow, because each costs a
/// transport step.
pub const BATCH_BYTES: u32 = 64 * 1024;
/// The default capacity in items of a producer's send queue; see `with_buffer_size`.
pub const BUFFER_ITEMS: usize = 8_192;
/// The capacity in bytes of a producer's send queue. One item may exceed it if the queue is empty.
/// It is enough for a sender on another core not to block between turns of the event loop
/// (0006-hot-path).
pub const LANE_BYTES: usize = 512 * 1024;
/// The default items that a producer buffers, for slow consumers and for replay. It may be exceeded
/// by one batch.
pub const TAIL_ITEMS: u64 = 128 * 1024;
/// The default bytes that a producer buffers, for the same purposes as [`TAIL_ITEMS`].
pub const TAIL_BYTES: u64 = 4 * 1024 * 1024;
/// The default flow-control window in items: how far each producer may be ahead of the consumer's
/// application.
pub const WINDOW_ITEMS: u64 = 32 * 1024;
/// The default flow-control window in bytes. A larger item may be sent when half of it is free.
pub const WINDOW_BYTES: u64 = 2 * 1024 * 1024;
/// The largest window in items that a consumer may grant. It only prevents overflow;
/// [`CHANNEL_DEBT`](super::CHANNEL_DEBT) bounds what is really in flight.
pub const GRANT_ITEMS: u64 = 1 << 24;
/// The largest window in bytes that a consumer may grant; see [`GRANT_ITEMS`].
pub const GRANT_BYTES: u64 = 1 << 30;
/// The default unconfirmed jobs that a worker prefetches from each producer: enough to hide the
/// round trip, and few enough to share the load.
pub const WORKER_JOBS: u64 = 16;
/// The most unconfirmed items that a worker may ask for.
pub const WORKER_JOBS_MAX: u64 = 4_096;
/// The maximum unconfirmed jobs per producer and consumer group. Further items wait in the log.
pub const JOBS: usize = 64 * 1024;
/// The maximum payload bytes of unconfirmed jobs per consumer group. An idle worker gets one more
/// job, unless jobs that have failed reach this limit by themselves.
pub(crate) const JOBS_BYTES: u64 = 16 * 1024 * 1024;
/// The number of failing jobs that never block a consumer group, however large they are.
pub(crate) const POISON_JOBS: u64 = 4;
/// The delay before a job's third delivery. It doubles up to [`JOB_AGAIN_MAX`], because a job that
/// keeps failing is probably at fault.
pub(crate) const JOB_AGAIN_MIN: Duration = Duration::from_millis(50);
/// The longest delay before a failed job is redelivered.
pub const JOB_AGAIN_MAX: Duration = Duration::from_secs(10);
/// Time without an acknowledgement after which a worker is asked to release the jobs that it has not started.
pub const JOB_RECALL: Duration = Duration::from_secs(5);
/// The shortest silence after which a worker loses its repeatable jobs.
pub const JOB_SILENCE_MIN: Duration = Duration::from_millis(100);
/// The minimum interval between checks for stalled workers. A check visits every worker of a
/// consumer group.
pub(crate) const JOB_CHECK: Duration = Duration::from_secs(1);
/// The number of workers that may disconnect while holding a job before it is delivered in
/// isolation, with no other jobs on the same node.
pub(crate) const JOB_LOSSES: u32 = 2;
/// The number of workers that may disconnect while holding a job before a disconnect counts as the
/// job's failure, even if it did not run alone.
pub(crate) const JOB_LOSSES_MAX: u32 = 5;
/// The longest time that a node gets no other jobs while it runs one in isolation. A worker that
/// collects a batch before it confirms anything would otherwise wait forever.
pub const JOB_ISOLATION: Duration = Duration::from_secs(30);
/// How long a job that other workers cannot decode waits for a worker that is accepting no jobs,
/// before it is dead-lettered.
pub(crate) const JOB_DECODE_WAIT: Duration = Duration::from_secs(30);
/// Delivery limit of a producer that has a dead-letter sink and sets no limit.
pub const JOB_DELIVERIES: u32 = 5;
/// The maximum consumer groups per producer.
pub const CONSUMER_GROUPS: usize = 64;
/// The maximum evicted consumer groups that a producer remembers, to report a gap if they return.
pub(crate) const REMEMBERED_GROUPS: usize = 256;
/// The maximum length in bytes of a consumer group's name.
pub const CONSUMER_GROUP_NAME: usize = 64;
/// How long a consumer group may be without workers before it is evicted for blocking other consumers.
pub const CONSUMER_GROUP_IDLE: Duration = Duration::from_secs(60);
/// The default time that a consumer may keep its window full before it is disconnected
/// (`STREAM_TOO_SLOW`).
pub const LAG_TIMEOUT: Duration = Duration::from_secs(5);
/// Time that a closing producer adds to [`LAG_TIMEOUT`]. A network outage takes about as long to
/// end the link, and must not be mistaken for a slow consumer, for which the producer does not wait.
pub(crate) const CLOSING_GRACE: Duration = Duration::from_secs(2);
/// The minimum delay before a refused consumer retries, whatever its backoff, to prevent a busy
/// loop.
pub(crate) const RESUBSCRIBE_FLOOR: Duration = Duration::from_millis(1);
/// The initial backoff before a refused consumer resubscribes. It doubles up to
/// [`RESUBSCRIBE_MAX`].
pub(crate) const RESUBSCRIBE_MIN: Duration = Duration::from_millis(50);
/// The maximum backoff before a refused consumer resubscribes.
pub const RESUBSCRIBE_MAX: Duration = Duration::from_secs(1);
/// Time from the opening of a stream channel to the producer's answer.
pub const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum departed producers for which a consumer remembers its resume position.
pub(crate) const REMEMBERED_PRODUCERS: usize = 256;
/// How long a closing or flushing producer waits for a disconnected consumer to reconnect.
pub const RETURN: Duration = Duration::from_secs(10);
/// How long a subscription may be interrupted before its consumer reports that items may be missing.
pub(crate) const RESUME_GRACE: Duration = Duration::from_secs(2);
/// The maximum gaps per subscription, and ended subscriptions per producer, that are remembered so
/// that no gap is counted twice.
pub(crate) const REMEMBERED_GAPS: usize = 256;
/// The ranges of withheld items that a producer keeps apart for one peer. Older ones are merged.
pub(crate) const WITHHELD_RANGES: usize = 64;
/// The changes of its node's credentials that a producer remembers.
pub(crate) const CREDENTIAL_CHANGES: usize = 64;
/// The time that waiting consumers have to subscribe to a new producer, even if it closes meanwhile.
pub(crate) const STREAM_LINGER: Duration = Duration::from_secs(1);
/// The number of closing producers beyond which further ones do not linger.
pub(crate) const LINGERING_PRODUCERS: usize = 1_024;
/// The maximum disconnected consumers that one producer waits for.
pub(crate) const ABSENT_CONSUMERS: usize = LINKS;
/// The maximum tickets whose expiry is tracked on the monotonic clock.
pub const LEASES: usize = 8_192;
/// The interval for re-evaluating predicates, and tickets that may become valid.
pub(crate) const TICKET_LOOK: Duration = Duration::from_secs(1);
/// The maximum zone members that a node connects to because of its zones. Larger zones work if
/// their members are connected for other reasons.
pub(crate) const ZONE_MEMBERS: usize = 256;
/// The maximum streams and groups that a node advertises privately to its zones.
pub const HIDDEN_ITEMS: usize = 4_096;
/// The burst of expensive ticket checks, such as signature checks, that one peer may cause.
pub const TICKET_CHECKS: u32 = 64;
/// The time in which a peer's allowance of ticket checks is refilled.
pub const TICKET_CHECKS_AGAIN: Duration = Duration::from_secs(8);
/// The maximum peers for which a node logs a mismatched item type with the same name.
pub(crate) const NAMESAKES_TOLD: usize = 256;
/// The default time that a shutdown allows for delivering accepted items. A consumer that stalls
/// this long is disconnected anyway ([`LAG_TIMEOUT`]).
pub const DELIVERY: Duration = Duration::from_secs(5);
/// The maximum number of producers, and of consumers, on one node.
pub const STREAMS: usize = 16_384;
/// The maximum tracing spans that one producer, consumer or group member keeps. Older items and
/// commands lose theirs.
pub const SPANS_KEPT: usize = 16_384;
/// The maximum tracing spans in one frame.
pub const SPANS_PER_FRAME: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    /// The replay buffer must hold a full window, or a consumer could not resume without a gap.
    #[test]
    fn the_tail_holds_a_window() {
        const { assert!(TAIL_ITEMS >= 2 * WINDOW_ITEMS && TAIL_BYTES >= 2 * WINDOW_BYTES) };
    }
}
