//! Parses and formats the streams core's requests, changes and reports in transcripts.

use mosaik_proto::{
    ids::{ConsumerId, ProducerId, SubscriptionId},
    streams::{Change, Condition, Owner, Report, Request, State, StreamKind},
};

use super::{Args, Pair, jobs::show_jobs, name};

/// Parses a request: `await PRODUCER NUMBER`, `seal PRODUCER TOTAL` or
/// `undecodable CONSUMER SUBSCRIPTION ITEMS/LAST`.
pub(super) fn request(verb: &str, args: &Args<'_>) -> Request {
    match verb {
        "await" => Request::Await { producer: ProducerId(args.read(0)), upto: args.read(1) },
        "seal" => Request::Seal { producer: ProducerId(args.read(0)), total: args.read(1) },
        _ => {
            let (consumer, subscription) = (ConsumerId(args.read(0)), args.read(1));
            let (items, last) = args.pair(2);
            let subscription = SubscriptionId(subscription);
            Request::Undecodable { consumer, subscription, items, last }
        }
    }
}

pub(super) fn show_pair((items, bytes): Pair) -> String {
    format!("{items}/{bytes}")
}

pub(super) fn show_change(change: &Change) -> String {
    let of = |owner: &Owner| match owner {
        Owner::Producer(id) => format!("{id:?}"),
        Owner::Consumer(id) => format!("{id:?}"),
    };
    match change {
        Change::Channel { owner, subscription, peer, state, terms } => {
            let state = match state {
                State::Connecting => "connecting",
                State::Connected => "connected",
                State::Terminated => "terminated",
            };
            let lossy = terms.is_some_and(|terms| terms.kind == StreamKind::Lossy);
            let lossy = if lossy { ", lossy" } else { "" };
            let first = terms.map(|terms| terms.first).filter(|first| *first > 0);
            let first = first.map(|first| format!(" from {first}")).unwrap_or_default();
            format!("{} {subscription:?} {} {state}{first}{lossy}", of(owner), name(&peer.id()))
        }
        Change::ChannelGone { owner, subscription, reason } => {
            format!("{} {subscription:?} gone: {reason:?}", of(owner))
        }
        Change::Online { owner, online } => {
            format!("{} {}", of(owner), if *online { "online" } else { "offline" })
        }
        Change::Progress { owner, subscription, items, bytes, .. } => {
            format!("{} {subscription:?} progress {items}/{bytes}", of(owner))
        }
        Change::Gap { owner, subscription, first, last } => {
            format!("{} {subscription:?} gap {first}..={last}", of(owner))
        }
        Change::Restarted { owner, subscription } => {
            format!("{} {subscription:?} restarted", of(owner))
        }
    }
}

pub(super) fn show_report(report: Report) -> String {
    match report {
        Report::Arrived { producer, upto } => format!("report {producer:?} arrived {upto}"),
        Report::Undecodable { producer, subscription, items, last } => {
            format!("report {producer:?} {subscription:?} undecodable {items}/{last}")
        }
        Report::Missed { producer, peer, first, last } => {
            format!("report {producer:?} {} missed {first}..={last}", name(&peer))
        }
        Report::Gap { consumer, peer, first, last, .. } => {
            format!("report {consumer:?} {} gap {first}..={last}", name(&peer))
        }
        Report::UnknownGap { consumer, peer } => {
            format!("report {consumer:?} {} unknown gap", name(&peer))
        }
        Report::GapRepeated { producer, items } => format!("report {producer:?} repeats {items}"),
        Report::GapResolved { consumer } => format!("report {consumer:?} gap resolved"),
        Report::Jobs(jobs) => show_jobs(&jobs),
        Report::Work { producer, work } => {
            let waits = if work.waits { ", waits" } else { "" };
            format!(
                "report {producer:?} {} unconfirmed, {} repeated{waits}",
                work.unconfirmed, work.repeated
            )
        }
        Report::DeadLetter(job) => {
            format!(
                "dead letter {} after {} deliveries: {:?}",
                job.number, job.deliveries, job.reason
            )
        }
        Report::Unsubscribed { consumer, subscription } => {
            format!("report {consumer:?} {subscription:?} unsubscribed")
        }
        Report::Undone { producer, items } => format!("report {producer:?} undone {items}"),
        other => panic!("{other:?}"),
    }
}

/// Parses a subscriber condition such as `2`, `1+tag` or `!1`.
pub(super) fn condition(text: &str) -> Condition {
    let (inverted, text) = text.strip_prefix('!').map_or((false, text), |rest| (true, rest));
    let (minimum, tag) = text.split_once('+').map_or((text, None), |(n, tag)| (n, Some(tag)));
    let mut condition = Condition::at_least(0).minimum_of(super::super::args::read(minimum));
    if let Some(tag) = tag {
        let tag = tag.into();
        condition = condition.with_predicate(move |peer| peer.tags().contains(&tag));
    }
    if inverted { condition.unmet() } else { condition }
}
