//! Parses and formats the frames and requests of work queues in transcripts.

use bytes::Bytes;
use mosaik_proto::{
    ids::{ConsumerId, StreamId, SubscriptionId},
    streams::{Jobs, Request},
    wire,
};

use super::{Args, Pair, batch, pair, show_pair};

pub(crate) const SHARE: u8 = 12;
pub(crate) const JOBS: u8 = 9;
pub(crate) const SETTLE: u8 = 10;
pub(super) const NOTICE: u8 = 13;
const ORDER: u8 = 14;

/// Encodes a `SHARE` payload from `share CHANNEL STREAM GROUP [window=I/B] [known=INCARNATION]`.
pub(super) fn share(args: &Args<'_>) -> Bytes {
    let window = args.key("window").map_or((2, 1_000), pair);
    let known = args.read_key::<u64>("known");
    wire::encode(&(StreamId::from(args.word(1)), window, known, args.word(2)))
}

/// Encodes a `SETTLE` payload from `done CHANNEL DELIVERIES FIRST/LAST` or `back …`.
pub(super) fn settle(args: &Args<'_>, done: bool) -> Bytes {
    let (first, last) = args.pair(2);
    wire::encode(&(done, args.read::<u32>(1), first, last))
}

/// Encodes a `NOTICE` payload from `start CHANNEL JOB`.
pub(super) fn start(args: &Args<'_>) -> Bytes {
    wire::encode(&(0_u8, args.read::<u64>(1)))
}

/// Encodes a `JOBS` payload from `jobs CHANNEL FIRST COUNT SIZE [again=DELIVERIES]`.
pub(super) fn jobs(args: &Args<'_>) -> Vec<u8> {
    let (first, count): (u64, u32) = (args.read(1), args.read(2));
    let deliveries = args.read_key("again").unwrap_or(1_u32);
    let head = [&first.to_be_bytes()[..], &count.to_be_bytes(), &deliveries.to_be_bytes()];
    [&head.concat()[..], &batch(count, args.read(3))].concat()
}

/// Parses `settle CONSUMER SUBSCRIPTION INCARNATION DELIVERIES FIRST/LAST done|back`.
pub(super) fn request(args: &Args<'_>) -> Request {
    let consumer = ConsumerId(args.read(0));
    let (subscription, incarnation) = (SubscriptionId(args.read(1)), args.read(2));
    let (deliveries, (first, last)) = (args.read(3), args.pair(4));
    let done = args.word(5) == "done";
    Request::Settle { consumer, subscription, incarnation, deliveries, first, last, done }
}

pub(super) fn show_jobs(jobs: &Jobs) -> String {
    let Jobs { consumer, subscription, incarnation, first, items, deliveries, .. } = jobs;
    let last = first + u64::from(*items) - 1;
    format!(
        "jobs {consumer:?} {subscription:?}: {first}..={last} of {incarnation}{}{}",
        again(*deliveries),
        if jobs.gated { ", gated" } else { "" }
    )
}

/// Formats a work queue frame. `name` looks up the name of a stream.
pub(super) fn show_frame(kind: u8, payload: &Bytes, name: impl Fn(&StreamId) -> String) -> String {
    match kind {
        SHARE => {
            let (stream, window, known, group): (StreamId, Pair, Option<u64>, String) =
                wire::decode(payload).unwrap();
            let known = known.map(|known| format!(" known {known}")).unwrap_or_default();
            format!("SHARE {} as {group} window {}{known}", name(&stream), show_pair(window))
        }
        JOBS => {
            let (first, count, batch) = super::read_items(payload);
            let deliveries = u32::from_be_bytes(batch[..4].try_into().unwrap());
            let last = first + u64::from(count) - 1;
            format!("JOBS {first}..={last}, {} B{}", batch.len() - 4, again(deliveries))
        }
        SETTLE => {
            let (done, deliveries, first, last): (bool, u32, u64, u64) =
                wire::decode(payload).unwrap();
            let word = if done { "DONE" } else { "BACK" };
            format!("{word} {first}..={last}{}", again(deliveries))
        }
        NOTICE => {
            let (notice, job): (u8, u64) = wire::decode(payload).unwrap();
            format!("{} {job}", ["START", "RELEASE", "RESUME", "LATE ACK"][usize::from(notice)])
        }
        ORDER => match wire::decode::<(u8, u64)>(payload) {
            Ok((0, job)) => format!("PROCEED {job}"),
            _ => "RECALL".into(),
        },
        kind => panic!("no kind {kind}"),
    }
}

fn again(deliveries: u32) -> String {
    if deliveries == 1 { String::new() } else { format!(" delivery {deliveries}") }
}
