//! Decides which closed stores one more lost host could lose, or leave without a quorum (GRP-120).
//!
//! The catalog keeps a crashed node for a while, so only a peer that responds to a probe counts.
//! A check probes the voters of the Raft stores, verifies the files of one store after another, and
//! then probes the holders of the eventual ones.

use alloc::{
    collections::{BTreeSet, VecDeque},
    string::String,
    vec::Vec,
};
use core::{mem, time::Duration};

use super::closed_stores::{ClosedStore, Content};
use crate::{
    core::{Core, Outbox},
    discovery::PeerEntry,
    ids::{GroupId, PeerId},
    time::Instant,
};

/// The time in which a node that is said to hold a store has to respond.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of holders of an eventual collection that are asked. One response is enough.
const EVENTUAL_PROBES: usize = 3;
/// The fewest voters that keep a quorum without one of them.
const VOTERS_MIN: usize = 3;

/// One check of a node's closed stores. Each input has one output, until [`Output::Done`].
#[derive(Debug)]
pub struct RedundancyCore {
    me: PeerId,
    /// The names and keys of the stores in the data directory, unless it cannot be listed.
    on_disk: Option<Vec<GroupId>>,
    /// The stores that need this node, and whose turn has not come.
    unchecked: VecDeque<ClosedStore>,
    /// The current records of the voters that have responded.
    voters: Vec<PeerEntry>,
    /// The intact eventual stores, until their holders have been probed.
    eventual: Vec<EventualStore>,
    risks: Vec<(ClosedStore, Risk)>,
    state: State,
}

#[derive(Debug)]
enum State {
    New,
    ProbingVoters,
    Verifying(ClosedStore),
    ReadingCopies(ClosedStore),
    ListingPeers,
    ProbingHolders,
    Done,
}

/// An input of [`RedundancyCore`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The first input.
    Start,
    /// The response to [`Output::Probe`]: the current records of the peers that have responded.
    Probed(Vec<PeerEntry>),
    /// The response to [`Output::Verify`]: the damage that could not be repaired.
    Verified(Option<String>),
    /// The response to [`Output::ReadCopies`].
    Copies(Copies),
    /// The response to [`Output::ListPeers`].
    Peers(Vec<PeerEntry>),
}

/// An output of [`RedundancyCore`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Sync the catalog with these peers concurrently.
    Probe {
        /// The peers, which may be none.
        peers: BTreeSet<PeerId>,
        /// The time in which they have to respond.
        timeout: Duration,
    },
    /// Read all files of this store, and repair them if possible.
    Verify(GroupId),
    /// Read the `copies` file of this eventual store.
    ReadCopies(GroupId),
    /// List the records of the catalog.
    ListPeers,
    /// The stores that are not redundant.
    Done(Vec<(ClosedStore, Risk)>),
}

/// What an eventual store has recorded about other members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Copies {
    /// It has no record, so any holder counts.
    Unrecorded,
    /// Its record cannot be read, so no holder counts.
    Unreadable,
    /// These members had all its writes.
    Complete(Vec<PeerId>),
}

/// The reason why a closed store is not redundant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Risk {
    /// Its directory is missing.
    Missing,
    /// Its files cannot be read, for this reason.
    Unreadable(String),
    /// It has only this many voters.
    TooFewVoters(usize),
    /// Its latest configuration is joint, or not known to be committed.
    ChangingVoters,
    /// Some voters are unreachable, or do not store it.
    MissingVoters {
        /// Those voters.
        peers: Vec<PeerId>,
        /// True if the others are no quorum.
        lacks_quorum: bool,
    },
    /// No other reachable node is known to store all writes of this eventual collection.
    NoCopy,
}

impl Core for RedundancyCore {
    type Env<'a> = ();
    type Event = Input;
    type Action = Output;

    fn handle(&mut self, (): (), input: Input, out: &mut Outbox<Output>) {
        let output = match (mem::replace(&mut self.state, State::Done), input) {
            (State::New, Input::Start) => self.probe_voters(),
            (State::ProbingVoters, Input::Probed(records)) => {
                self.voters = records;
                self.next_store()
            }
            (State::Verifying(store), Input::Verified(None)) => {
                self.check_intact(store).unwrap_or_else(|| self.next_store())
            }
            (State::Verifying(store), Input::Verified(Some(damage))) => {
                self.risks.push((store, Risk::Unreadable(damage)));
                self.next_store()
            }
            (State::ReadingCopies(store), Input::Copies(copies)) => {
                // A store in a zone is not advertised, so only its own record names other members.
                if !store.summary.is_zoned || copies != Copies::Unrecorded {
                    self.eventual.push(EventualStore { store, copies, probed: Vec::new() });
                }
                self.next_store()
            }
            (State::ListingPeers, Input::Peers(records)) => self.probe_holders(&records),
            (State::ProbingHolders, Input::Probed(records)) => self.on_holders_probed(&records),
            (state, input) => {
                debug_assert!(false, "{input:?} was not requested in {state:?}");
                self.state = state;
                return;
            }
        };
        debug_assert_eq!(
            matches!(self.state, State::Done),
            matches!(output, Output::Done(_)),
            "a check awaits a response until it has a result"
        );
        out.push(output);
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}

impl RedundancyCore {
    /// Prepares a check of the closed stores of the node `me`. `on_disk` has the names and keys of all
    /// stores in its data directory, or is `None` if that cannot be listed.
    #[must_use]
    pub fn new(me: PeerId, stores: &[ClosedStore], on_disk: Option<Vec<GroupId>>) -> Self {
        Self {
            me,
            on_disk,
            unchecked: stores.iter().filter(|store| store.needs(&me)).cloned().collect(),
            voters: Vec::new(),
            eventual: Vec::new(),
            risks: Vec::new(),
            state: State::New,
        }
    }

    fn probe_voters(&mut self) -> Output {
        self.state = State::ProbingVoters;
        let raft = self.unchecked.iter().filter(|store| store.content == Content::Raft);
        let peers = raft.flat_map(|store| self.other_voters(store)).collect();
        Output::Probe { peers, timeout: PROBE_TIMEOUT }
    }

    /// Checks stores until one needs I/O.
    fn next_store(&mut self) -> Output {
        while let Some(store) = self.unchecked.pop_front() {
            let names = [store.id, store.summary.key];
            match self.on_disk.as_ref().filter(|_| store.summary.is_in_data_dir) {
                Some(on_disk) if names.iter().any(|name| on_disk.contains(name)) => {
                    let output = Output::Verify(store.id);
                    self.state = State::Verifying(store);
                    return output;
                }
                Some(_) => self.risks.push((store, Risk::Missing)),
                // The place of its files is unknown, so they cannot be verified.
                None => {
                    if let Some(output) = self.check_intact(store) {
                        return output;
                    }
                }
            }
        }
        if self.eventual.is_empty() {
            return self.finish();
        }
        self.state = State::ListingPeers;
        Output::ListPeers
    }

    /// Checks a store in whose files no damage was found. Returns the I/O that this needs.
    fn check_intact(&mut self, store: ClosedStore) -> Option<Output> {
        let risk = match &store.content {
            Content::Raft => self.risk_of_voters(&store)?,
            Content::Unreadable(error) => Risk::Unreadable(error.clone()),
            Content::Eventual => {
                let output = Output::ReadCopies(store.id);
                self.state = State::ReadingCopies(store);
                return Some(output);
            }
        };
        self.risks.push((store, risk));
        None
    }

    /// Says why the voters of a Raft store cannot lose one of them.
    fn risk_of_voters(&self, store: &ClosedStore) -> Option<Risk> {
        let voters = store.summary.voters.len();
        let mut missing = self.other_voters(store);
        missing.retain(|id| !self.voters.iter().any(|it| it.id() == *id && store.may_be_on(it)));
        if !missing.is_empty() {
            let lacks_quorum = 2 * missing.len() >= voters;
            return Some(Risk::MissingVoters { peers: missing, lacks_quorum });
        }
        if voters < VOTERS_MIN {
            return Some(Risk::TooFewVoters(voters));
        }
        store.summary.is_changing.then_some(Risk::ChangingVoters)
    }

    fn other_voters(&self, store: &ClosedStore) -> Vec<PeerId> {
        store.summary.voters.iter().copied().filter(|peer| *peer != self.me).collect()
    }

    fn probe_holders(&mut self, records: &[PeerEntry]) -> Output {
        self.state = State::ProbingHolders;
        let mut peers = BTreeSet::new();
        for eventual in &mut self.eventual {
            let holders = records.iter().filter(|it| it.id() != self.me && eventual.is_on(it));
            eventual.probed = holders.map(PeerEntry::id).take(EVENTUAL_PROBES).collect();
            peers.extend(eventual.probed.iter().copied());
        }
        Output::Probe { peers, timeout: PROBE_TIMEOUT }
    }

    fn on_holders_probed(&mut self, records: &[PeerEntry]) -> Output {
        for eventual in mem::take(&mut self.eventual) {
            // The probe may have replaced the record for which a peer was chosen.
            if !records.iter().any(|it| eventual.probed.contains(&it.id()) && eventual.is_on(it)) {
                self.risks.push((eventual.store, Risk::NoCopy));
            }
        }
        self.finish()
    }

    fn finish(&mut self) -> Output {
        debug_assert!(
            self.unchecked.is_empty() && self.eventual.is_empty(),
            "the result covers every store"
        );
        self.state = State::Done;
        Output::Done(mem::take(&mut self.risks))
    }
}

/// An eventual store whose files are intact.
#[derive(Debug)]
struct EventualStore {
    store: ClosedStore,
    copies: Copies,
    /// The holders that were asked for a response.
    probed: Vec<PeerId>,
}

impl EventualStore {
    /// Returns true if this peer counts as having all writes of the store.
    fn is_on(&self, peer: &PeerEntry) -> bool {
        let had_all_writes = match &self.copies {
            Copies::Unrecorded => true,
            Copies::Unreadable => false,
            Copies::Complete(peers) => peers.contains(&peer.id()),
        };
        had_all_writes && (self.store.summary.is_zoned || self.store.may_be_on(peer))
    }
}
