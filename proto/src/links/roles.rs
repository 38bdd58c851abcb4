//! Chooses each connection's keep-alive mode from its role in discovery and its use (LINK-25).

use super::{Env, Interest, KeepAlive, LinksCore, Timer};
use crate::{
    ids::{LinkId, PeerId},
    paths::LinkRole,
};

impl LinksCore {
    /// Sets the role that discovery gives to a connection.
    pub(crate) fn set_role(&mut self, env: Env<'_>, link: LinkId, role: LinkRole) {
        let Some(state) = self.links.get_mut(&link) else { return };
        state.role = role;
        self.paths.set_redirected(state.peer, role == LinkRole::Redirected);
        self.review_keep_alive(link);
        self.consider_idle(env, link);
    }

    /// Returns the next connection whose keep-alive mode has changed.
    pub(crate) fn next_keep_alive(&mut self) -> Option<(LinkId, KeepAlive)> {
        self.keep_alive_changes.pop_first()
    }

    pub(super) fn review_keep_alive_of(&mut self, peer: &PeerId) {
        if let Some(link) = self.chosen.get(peer).copied() {
            self.review_keep_alive(link);
        }
    }

    pub(super) fn review_keep_alive(&mut self, link: LinkId) {
        let Some(state) = self.links.get_mut(&link) else { return };
        state.used |= !self.channels.only_control(link);
        let in_use = || {
            !self.channels.only_control(link)
                || self.dialing.interests(&state.peer) & !(Interest::Discovery as u8) != 0
        };
        let mode = match state.role {
            _ if self.timers.at(&Timer::Challenge(link)).is_some() => KeepAlive::Challenged,
            LinkRole::Default => KeepAlive::Default,
            _ if in_use() => KeepAlive::Busy,
            LinkRole::Watched => KeepAlive::Watched,
            LinkRole::Quiet | LinkRole::Redirected => KeepAlive::Quiet,
        };
        if core::mem::replace(&mut state.keep_alive, mode) != mode {
            self.keep_alive_changes.insert(link, mode);
        }
    }
}
