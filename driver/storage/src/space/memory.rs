//! Connects an account to the memory of its node.

use std::sync::{Arc, OnceLock};

use metrics::Counter;
use mosaik_os::internal::watch::lock;
use mosaik_proto::{
    groups::Rejection,
    ids::PeerId,
    internal::admission::{Account, Footprint, NodeRoom},
};

use super::Space;
use crate::memory_limit::{Holder, Memory, Share, StagedSnapshot};

/// What an account has once it belongs to a node.
pub(super) struct OnNode {
    me: PeerId,
    reserved: Reserved,
    refused: RefusedWrites,
    share: OnceLock<Share>,
    on_memory: OnceLock<Box<dyn Fn(Option<NodeRoom>) + Send + Sync>>,
}

/// Counters of the writes that a node has refused, by the resource that it lacked.
#[derive(Clone, Debug)]
pub struct RefusedWrites {
    /// Refused for lack of disk space.
    pub disk: Counter,
    /// Refused for lack of memory.
    pub memory: Counter,
}

/// MEM-02: the copy of its state for which a group or collection keeps memory free.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reserved {
    /// No copy.
    Nothing,
    /// The next snapshot of a group without storage.
    Snapshot,
    /// The tree of an eventual collection, which a long delta copies. The values are shared.
    Tree,
}

impl Space {
    /// Makes the memory of a node limit writes.
    pub fn join_node(
        self: &Arc<Self>,
        me: PeerId,
        memory: &Arc<Memory>,
        refused: &RefusedWrites,
        reserved: Reserved,
    ) {
        let refused = refused.clone();
        let node =
            OnNode { me, reserved, refused, share: OnceLock::new(), on_memory: OnceLock::new() };
        self.node.get_or_init(|| node).share.get_or_init(|| memory.share(self));
    }

    /// Returns the memory of the node, once the account has joined one.
    pub fn memory(&self) -> Option<&Arc<Memory>> {
        self.share().map(Share::memory)
    }

    /// Calls `on_memory` with the room of this node if it has a limit, and whenever that changes.
    pub fn watch_memory(&self, on_memory: impl Fn(Option<NodeRoom>) + Send + Sync + 'static) {
        let Some(node) = self.node.get() else { return };
        let account = lock(&self.account);
        let on_memory = node.on_memory.get_or_init(|| Box::new(on_memory));
        if account.own_memory().is_some() {
            on_memory(account.own_memory());
        }
    }

    /// Records the live size and the number of entries, as they count in memory.
    pub fn set_footprint(&self, bytes: u64, entries: u64) {
        self.set_footprint_with_spare(bytes, entries, 0);
    }

    /// Like [`set_footprint`](Self::set_footprint), if `spare` bytes of the reserved copy are allocated.
    pub fn set_footprint_with_spare(&self, bytes: u64, entries: u64, spare: u64) {
        let Some((node, share)) = self.node.get().zip(self.share()) else { return };
        let snapshot = match node.reserved {
            Reserved::Nothing => 0,
            Reserved::Snapshot => bytes,
            Reserved::Tree => Footprint { entries, ..Footprint::default() }.content(),
        };
        let snapshot = snapshot.saturating_sub(spare);
        share.set_footprint(Footprint { bytes, entries, snapshot });
    }

    /// See [`Account::set_content`].
    pub fn set_content(&self, bytes: u64) {
        self.change(|account| {
            if account.set_content(bytes) {
                self.tell_watcher(account);
            }
        });
    }

    /// Counts data that was queued or applied, which may make a measurement due.
    #[inline]
    pub fn on_turnover(&self, bytes: u64) {
        if let Some(share) = self.share() {
            share.on_turnover(bytes);
        }
    }

    /// Records whether the member has stopped receiving for lack of memory.
    pub fn set_behind(&self, is_behind: bool) {
        if let Some(share) = self.share() {
            share.set_behind(is_behind);
        }
    }

    /// Begins to count a snapshot that is written to memory.
    pub fn stage_in_memory(&self) -> Option<StagedSnapshot<'_>> {
        self.share().map(Share::stage_snapshot)
    }

    /// See [`NodeRoom::fits_restore`].
    pub fn fits_restore(&self, snapshot_bytes: u64) -> bool {
        let live = self.read(Account::live);
        self.share()
            .and_then(Share::measure)
            .is_none_or(|own| own.fits_restore(snapshot_bytes, live))
    }

    /// Measures now, and returns the room of this node. Does nothing if it has no limit.
    pub fn fresh_room(&self) -> Option<NodeRoom> {
        self.read(Account::own_memory).and_then(|_| self.share()?.measure())
    }

    /// See [`Account::last_full_member`].
    pub fn last_full_member(&self) -> Option<PeerId> {
        let me = self.node.get()?.me;
        self.read(|account| account.last_full_member(me))
    }

    /// See [`Account::on_refused_by_group`].
    pub fn on_refused_by_group(&self, is_behind: bool, is_voter: bool) {
        self.change(|account| account.on_refused_by_group(is_behind, is_voter));
        self.count_refusal(Rejection::MemoryFull);
    }

    pub(super) fn count_refusal(&self, why: Rejection) {
        let Some(OnNode { refused, .. }) = self.node.get() else { return };
        let counter = if why == Rejection::MemoryFull { &refused.memory } else { &refused.disk };
        counter.increment(1);
        if why == Rejection::MemoryFull
            && let Some((memory, member)) = self.memory().zip(self.last_full_member())
        {
            memory.warn_of_refusal(member);
        }
    }

    pub(super) fn leave_node(&self) {
        if let Some(share) = self.share() {
            share.close();
        }
    }

    /// The account is locked meanwhile, so that the watcher's last value is the account's.
    fn tell_watcher(&self, account: &Account) {
        if let Some(on_memory) = self.node.get().and_then(|node| node.on_memory.get()) {
            on_memory(account.own_memory());
        }
    }

    #[inline]
    fn share(&self) -> Option<&Share> {
        self.node.get()?.share.get()
    }
}

impl Holder for Space {
    fn on_memory(&self, own: Option<NodeRoom>) {
        let Some(node) = self.node.get() else { return };
        let own = match node.reserved {
            Reserved::Snapshot => own.map(NodeRoom::for_snapshots_in_memory),
            Reserved::Nothing | Reserved::Tree => own,
        };
        self.change(|account| {
            account.set_own_memory(own);
            self.tell_watcher(account);
        });
    }
}
