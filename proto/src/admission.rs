//! Decides which writes a node still takes when its disk or its memory is nearly full (STORE-51,
//! STORE-76, MEM-01).
//!
//! Each group or eventual collection has an [`Account`], which decides. Those on one device share a
//! [`Volume`], and those of one node its [`Memory`]. The driver owns all three, and reports sizes and
//! measurements to them.

mod account;
mod charges;
mod demand;
mod memory;
mod received;
mod volume;

pub(crate) use self::charges::kept_tail_bytes;
pub(crate) use self::received::MemberMemory;
pub use self::{
    account::Account,
    charges::{ChargeId, Charges, Headroom, Purpose, is_charge_outdated},
    demand::Demand,
    memory::{Footprint, MemberRoom, Memory, MemoryRoom, NodeRoom, Usage},
    received::{ContentSize, EntryCounter},
    volume::Volume,
};
