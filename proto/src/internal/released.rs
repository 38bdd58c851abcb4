//! Traits that the API list of release 0.1.5 names, and that some of its tests import. Their methods
//! are inherent now, so nothing uses them.

#![allow(missing_docs, reason = "the traits are empty")]

use crate::{books, discovery, eventual, groups, inspect, node, reach};

pub trait DeletionClaimExt {}
impl DeletionClaimExt for groups::DeletionClaim {}
pub trait EventualCollectionExt {}
impl EventualCollectionExt for eventual::Collection {}
pub trait EventualStateExt {}
impl EventualStateExt for eventual::State {}
pub trait FlowExt {}
impl FlowExt for reach::flow::Flow {}
pub trait InspectCollectionExt {}
impl InspectCollectionExt for inspect::Collection {}
pub trait MismatchExt {}
impl MismatchExt for groups::Mismatch<'_> {}
pub trait NodeCoreExt {}
impl NodeCoreExt for node::NodeCore {}
pub trait PeerEntryExt {}
impl PeerEntryExt for discovery::PeerEntry {}
pub trait ReachConfigExt {}
impl ReachConfigExt for reach::Config {}
pub trait SeedFinderExt {}
impl SeedFinderExt for books::dns::SeedFinder {}
pub trait TombstoneExt {}
impl TombstoneExt for groups::Tombstone {}
