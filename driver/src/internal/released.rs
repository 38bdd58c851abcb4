//! Traits that the API list of release 0.1.5 names, and that some of its tests import. Their methods
//! are inherent now, so nothing uses them.

#![allow(missing_docs, reason = "the traits are empty")]

use crate::{backup, datum::Datum, functions::caller, groups, network};

pub trait AdminExt {}
impl AdminExt for groups::Admin {}
pub trait CallerBuilderExt {}
impl<Req: Datum, Res: Datum, E: Datum> CallerBuilderExt for caller::Builder<'_, Req, Res, E> {}
pub trait CallerExt {}
impl<Req: Datum, Res: Datum, E: Datum> CallerExt for caller::Caller<Req, Res, E> {}
pub trait ConfigExt {}
impl ConfigExt for network::config::Config {}
pub trait ErrorExt {}
impl ErrorExt for backup::Error {}
pub trait GroupExt<M> {}
impl<M: groups::StateMachine> GroupExt<M> for groups::Group<M> {}
pub trait GroupWhenExt {}
impl GroupWhenExt for groups::When {}
pub trait GroupsExt {}
impl GroupsExt for groups::Groups {}
pub trait HereExt {}
impl HereExt for groups::Here<'_> {}
pub trait LocalNodeExt {}
impl LocalNodeExt for network::LocalNode {}
pub trait NetworkExt {}
impl NetworkExt for network::Network {}
pub trait RestoreOptionsExt {}
impl RestoreOptionsExt for backup::RestoreOptions {}
