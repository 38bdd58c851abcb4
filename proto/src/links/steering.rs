//! Steering: links that come of another way than a plain dial, as reach asks for them.

use alloc::collections::BTreeMap;

use super::{Action, DownReason, Env, Links, Policy};
use crate::{
    core::Outbox,
    discovery::{Abilities, PeerEntry},
    ids::{LinkId, PeerId},
    wire::CloseCode,
};

/// The bit of reach beside those of [`Interest`](super::Interest).
const INTEREST: u8 = 8;

/// A request of reach to links.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Steer {
    Want(PeerId),
    Unwant(PeerId),
    /// The link that comes up next is welcome without having been asked for, in the place of `replaces`.
    Invite {
        link: LinkId,
        replaces: Option<LinkId>,
    },
    /// The link that comes up next is to be closed.
    Refuse(LinkId),
    /// Whether it is this end that closes the link when it is idle.
    Own {
        link: LinkId,
        ours: bool,
    },
    /// The tunnel of this link has ended.
    Lose {
        link: LinkId,
        code: CloseCode,
    },
    /// End all waits between dials.
    Retry,
}

/// Links that are dialled beside what [`Dialing`](super::dialing::Dialing) knows.
#[derive(Debug, Default)]
pub(super) struct Steering {
    /// True if our entry says that the host takes part in reach.
    pub(super) on: bool,
    /// The word on the link that comes up next.
    pub(super) next: Option<Steer>,
    /// Invited links whose hello is not answered yet.
    pub(super) invited: BTreeMap<PeerId, LinkId>,
}

impl Steering {
    /// Ends the invitation of a link. False if it had none.
    pub(super) fn answered(&mut self, peer: &PeerId, link: LinkId) -> bool {
        self.invited.get(peer) == Some(&link) && self.invited.remove(peer).is_some()
    }
}

impl Links {
    /// True if dials and news of links go through reach.
    pub(crate) const fn is_steered(&self) -> bool {
        self.steering.on
    }

    pub(crate) const fn policy(&self) -> &Policy {
        &self.policy
    }

    pub(crate) fn steer(&mut self, env: Env<'_>, steer: Steer, out: &mut Outbox<Action>) {
        match steer {
            Steer::Want(peer) => self.on_want(env, INTEREST, peer, &[]),
            Steer::Unwant(peer) => self.on_unwant(env, INTEREST, peer),
            Steer::Invite { .. } | Steer::Refuse(_) => self.steering.next = Some(steer),
            Steer::Own { link, ours } => {
                self.links.entry(link).and_modify(|state| state.ours = ours);
                self.consider_idle(env, link);
            }
            Steer::Lose { link, code } if self.links.contains_key(&link) => {
                out.push(Action::CloseLink { link, code: CloseCode::UNEXPECTED });
                let moved = code == CloseCode::MOVED;
                let reason = if moved { DownReason::Closed(code) } else { DownReason::Lost };
                self.on_link_down(env, link, reason, out);
            }
            Steer::Lose { .. } => {}
            Steer::Retry => {
                self.dialing.hurry(env.now.mono).into_iter().for_each(|peer| self.arm_dial(peer));
            }
        }
    }

    /// LINK-04, REACH-15: true if a link that we dialled is of no use, because nobody asked or there is another.
    pub(super) fn is_superfluous(
        &mut self,
        link: LinkId,
        peer: PeerId,
        word: Option<Steer>,
    ) -> bool {
        let second = self.unanswered(&peer).is_some();
        let asked = self.dialing.on_connected(&peer, link);
        let chosen = self.chosen.get(&peer).copied();
        match word {
            _ if second => true,
            Some(Steer::Invite { link: invited, replaces }) if invited == link => {
                chosen.is_some() && chosen != replaces
            }
            _ => !asked || chosen.is_some(),
        }
    }

    /// The link that we dialled to this peer and whose hello is not answered.
    pub(super) fn unanswered(&self, peer: &PeerId) -> Option<LinkId> {
        self.steering.invited.get(peer).copied().or_else(|| self.dialing.connected(peer))
    }

    /// REACH-16: the code for a link that gives way to another. With the same process at the other end, work goes on there.
    pub(super) fn succession(&self, entry: &PeerEntry) -> CloseCode {
        let old = self.chosen.get(&entry.id()).map(|link| &self.links[link]);
        let same = old.is_some_and(|old| old.order.0 == entry.update_version().incarnation);
        let moved = same && self.steering.on && entry.abilities().has(Abilities::REACH);
        if moved { CloseCode::MOVED } else { CloseCode::REPLACED }
    }
}
