//! Players, who write at random, and watchers, who tell what they see.

use std::{future::Future, time::Duration};

use mosaik_proto::rng::Rng;

use super::{
    draw::{View, draw},
    history::{End, Event},
    member::Member,
    model::Kind,
};

/// The place at which players and watchers run, on a real machine or a simulated one.
pub trait Site: Send + Sync {
    /// Resolves after this time.
    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send;

    /// Milliseconds that have passed, for all sites alike.
    fn now(&self) -> u64;

    /// Takes an event; it outlives the process when this returns.
    fn tell(&self, event: Event);

    /// True if nobody is to write any more.
    fn is_over(&self) -> bool;

    /// Identifies the present opening of the collection, to which ephemeral entries are bound.
    fn session(&self) -> u64 {
        0
    }
}

/// Writes one command after the other, with pauses of up to `pause`, until that is over.
pub async fn write(
    member: &Member<true>,
    kind: Kind,
    site: &impl Site,
    mut rng: Rng,
    pause: Duration,
) {
    loop {
        site.sleep(pause.mul_f64(rng.below(1_000) as f64 / 1_000.0)).await;
        if site.is_over() {
            return;
        }
        if rng.chance(20_000) {
            member.enable_versions(rng.below(2) as i64).await;
        }
        let (version, shown) = member.look();
        let (call, op) = {
            let version_of = &|key| member.version_of(key);
            let view = View { shown: &shown, version_of, now: site.now(), session: site.session() };
            (rng.next_u64(), draw(kind, &mut rng, &view))
        };
        site.tell(Event::Began { call, behind: version, op: op.clone() });
        let writing = member.call(&op);
        if rng.chance(20_000) {
            // A write goes on if nobody awaits it.
            continue;
        }
        let end = writing.await;
        if let End::At(version, _) = end
            && member.version() < version
        {
            let here = member.version();
            let what = format!("{op:?} is in force as {version}, and its node is at {here}");
            site.tell(Event::Wrong(what));
        }
        site.tell(Event::Ended { call, end });
    }
}

/// Tells every state that a member shows.
pub async fn watch<const IS_WRITER: bool>(member: &Member<IS_WRITER>, site: &impl Site) {
    let mut last = None;
    loop {
        let updated = member.when().updated();
        let (version, entries) = member.look();
        if last > Some(version) {
            site.tell(Event::Wrong(format!("a member went back from {last:?} to {version}")));
        }
        if last < Some(version) {
            site.tell(Event::Saw { version, entries });
        }
        last = Some(version);
        updated.await;
    }
}
