//! Decides which writes a node still takes when its disk is nearly full (STORE-51, STORE-76).
//!
//! Each group or eventual collection has an [`Account`], and those on one device share a [`Volume`].
//! The driver owns both, and reports sizes and measurements to them.

mod account;
mod volume;

pub use self::{account::Account, volume::Volume};
