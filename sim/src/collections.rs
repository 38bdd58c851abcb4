//! Shared collections against those of the standard library.
//!
//! # Theory of operation
//!
//! [Members](Member) of one collection are real handles of `mosaik-collections`, on nodes that fail. Players write
//! through them at random, bad input too ([`write()`]), and watchers look at every state that they show ([`watch()`]).
//! All of them tell [`Event`]s, which make a [`History`]:
//!
//! ```text
//! write(member) ── Began: this command, somewhere behind version 7 ──► ┐
//!               ── Ended: in force as version 9, and took 5 out ─────► ├ History ── check ──► the order, or why
//! watch(member) ── Saw: version 9, and in it 3 4 6 ──────────────────► ┤                      there is none
//! follow(member) ─ Saw: the same, made of changes alone ─────────────► ┘
//! ```
//!
//! Each version is one command. [`History::check`] takes the commands in the order of their versions through a
//! [`Model`] over the standard library's types, and compares every answer and every state that anybody saw. A command
//! whose outcome nobody heard may be in force: the check looks for one that explains each version that nobody claims.
//!
//! Two worlds use this: `level2::Collections`, in virtual time, and the [`soak`] of real processes.

mod draw;
mod follow;
mod history;
mod leases;
mod member;
mod model;
mod op;
mod play;
pub mod soak;
mod told;
mod transact;
mod writing;

pub use self::{
    follow::{Bookmark, follow},
    history::{Checked, End, Event, History},
    leases::{Leases, Settled},
    member::{Maps, Member},
    model::{CAPACITY, Kind, Model},
    op::{Action, Answer, Check, Entry, Lease, Op},
    play::{Site, watch, write},
};
