//! Traits that the API list of release 0.1.5 names, and that some of its tests import. Their methods
//! are inherent now, so nothing uses them.

#![allow(missing_docs, reason = "the traits are empty")]

pub trait AudienceExt {}
impl AudienceExt for crate::Audience {}
pub trait ClientExt {}
impl ClientExt for crate::Client {}
pub trait LinesExt {}
impl LinesExt for crate::Lines {}
