//! The sessions that hold ephemeral entries, and whether they have ended (COL-04, COL-06, COL-18).

use super::{Env, Member, batch::Batch};
use crate::{
    collections::{Blob, Session, Table},
    groups::Index,
    limits,
    support::sorted::SortedMap,
    time::{Instant, earliest},
};

const FIRST: (Index, Blob) = (Index::ZERO, Blob::new());

/// The sessions whose ephemeral entries this member must expire. The leader watches those of all
/// other peers. Every member watches those of its own previous processes, which other members
/// cannot tell from the current one.
#[derive(Debug, Default)]
pub(super) struct Holders {
    sessions: SortedMap<Session, Holder>,
    /// When the sessions are checked next; `None` if the table had none.
    next_check: Option<Instant>,
}

#[derive(Debug)]
enum Holder {
    Watched(Watch),
    /// The entries up to the index `through` are being removed. A pass continues if the peer returns.
    Ended {
        through: Index,
        pass: Pass,
        /// Present if the group checks the removals, and may drop them (COL-34).
        watch: Option<Watch>,
    },
}

#[derive(Clone, Copy, Debug)]
struct Watch {
    /// The session's peer has been probed since this time. Earlier silence may belong to another
    /// session.
    since: Instant,
    /// Since when the peer has announced that the session is not alive.
    disowned: Option<Instant>,
}

impl Watch {
    /// Probes the session's peer, and returns true if the session has timed out.
    fn probe(&mut self, session: &Session, now: Instant, member: &mut impl Member) -> bool {
        let (silence, announced) = member.probe(&session.peer);
        if let Some(state) = announced {
            self.disowned = self.disowned.or(Some(now)).filter(|_| !session.is_renewed_by(state));
        }
        // A member that has stalled and then lost its connection may have recovered.
        let disowned = self.disowned.filter(|_| announced.is_some()).map(|at| now.since(at));
        // The group's check makes it safe to count the time before a lock was opened or deleted.
        let silence =
            if session.is_working() { silence } else { silence.min(now.since(self.since)) };
        silence.max(disowned.unwrap_or_default()) >= session.timeout()
    }
}

/// The progress of a pass over the entries of an ended session.
#[derive(Debug)]
enum Pass {
    From((Index, Blob)),
    /// All removals were proposed. Entries that still exist at this time are proposed again.
    Done(Instant),
}

impl Holders {
    pub(super) const fn is_idle(&self) -> bool {
        self.next_check.is_none()
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.next_check
    }

    /// Restarts the liveness check of a session that has just written, since its last probe may be
    /// outdated.
    pub(super) fn on_write(&mut self, session: &Session) {
        if matches!(self.sessions.get(session), Some(Holder::Watched(_))) {
            self.sessions.remove(session);
        }
    }

    /// Checks the sessions, if that is due. `own` is the number of this process's session.
    pub(super) fn update(
        &mut self,
        table: &Table,
        Env { now, online_as, leads }: Env,
        own: [u8; 8],
        member: &mut impl Member,
    ) {
        if self.next_check.is_some_and(|at| now < at) {
            return;
        }
        let mut known = core::mem::take(&mut self.sessions);
        self.next_check = None;
        for session in table.sessions() {
            self.next_check = Some(now + limits::MEMBER_PROBE);
            let local = online_as == Some(session.peer);
            let responsible =
                if local { !session.is_derived_from(own) || member.is_unused() } else { leads };
            if !responsible {
                continue;
            }
            let indexes = || table.ephemeral_from(session, FIRST).map(|(since, _)| since);
            let mut watch = match known.remove(&session) {
                Some(Holder::Ended { through, pass, mut watch })
                    if indexes().next() <= Some(through) =>
                {
                    let is_back = watch.as_mut().is_some_and(|it| !it.probe(&session, now, member));
                    if !(is_back && matches!(pass, Pass::Done(_))) {
                        self.sessions.insert(session, Holder::Ended { through, pass, watch });
                    }
                    continue;
                }
                Some(Holder::Watched(watch)) => watch,
                _ => Watch { since: now, disowned: None },
            };
            let ended = local || watch.probe(&session, now, member);
            let holder = match indexes().next_back().filter(|_| ended) {
                Some(through) => {
                    let watch = (!local).then_some(watch);
                    Holder::Ended { through, pass: Pass::From(FIRST), watch }
                }
                None => Holder::Watched(watch),
            };
            self.sessions.insert(session, holder);
        }
    }

    /// Adds the entries of ended sessions to the batch. Returns when to call again.
    pub(super) fn collect(
        &mut self,
        table: &Table,
        now: Instant,
        batch: &mut Batch,
        member: &mut impl Member,
    ) -> Option<Instant> {
        let mut next = None;
        for (session, holder) in &mut self.sessions {
            let Holder::Ended { through, pass, watch } = holder else { continue };
            let from = match pass {
                Pass::From(from) => from.clone(),
                Pass::Done(retry) if *retry <= now => FIRST,
                Pass::Done(_) => continue,
            };
            let earlier = batch.len();
            let rest = table
                .ephemeral_from(*session, from)
                .take_while(|(since, _)| since <= through)
                .find(|(since, key)| !batch.push(key, *since));
            if watch.is_some() && batch.len() > earlier {
                member.end_session(*session, batch.split_off(earlier));
            }
            next = earliest([next, rest.map(|_| now)]);
            *pass = match rest {
                Some((since, key)) => Pass::From((since, key.clone())),
                None => Pass::Done(now + limits::LEASE_AGAIN),
            };
        }
        next
    }
}
