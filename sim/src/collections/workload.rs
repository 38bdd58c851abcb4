//! The workload: writers that issue random writes, and watchers that report each state.

use std::{future::Future, time::Duration};

use mosaik_proto::rng::Rng;

use super::{
    history::{End, Event},
    member::Member,
    model::Kind,
    random_writes::{View, draw},
};

/// The environment in which writers and watchers run: a real or a simulated host.
pub trait Site: Send + Sync {
    /// Resolves after this time.
    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send;

    /// Returns the time in milliseconds, on a clock that all hosts share.
    fn now(&self) -> u64;

    /// Reports an event. Once this returns, the event survives a crash of the process.
    fn tell(&self, event: Event);

    /// Returns true once writers should stop.
    fn is_over(&self) -> bool;

    /// Returns how much longer watchers must not read, because they are slow.
    fn pause(&self) -> Duration {
        Duration::ZERO
    }

    /// Identifies the present opening of the collection, to which ephemeral entries are bound.
    fn session(&self) -> u64 {
        0
    }
}

/// Issues random writes with pauses of up to `pause`, until [`Site::is_over`] returns true.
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
            // Dropping the future does not cancel the write.
            continue;
        }
        let end = writing.await;
        if let End::At(version, _) = end
            && member.version() < version
        {
            let here = member.version();
            let what =
                format!("{op:?} returned version {version}, but the local replica is at {here}");
            site.tell(Event::Wrong(what));
        }
        site.tell(Event::Ended { call, end });
    }
}

/// Reports every state of a member's replica.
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
        wait_if_slow(site).await;
        updated.await;
    }
}

/// Waits while the site's watchers are paused.
pub(super) async fn wait_if_slow(site: &impl Site) {
    let pause = site.pause();
    if !pause.is_zero() {
        site.sleep(pause).await;
    }
}
