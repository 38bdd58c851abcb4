//! Watching networks: guests that ask nodes for their reports, and what they have learnt.

mod demo;
mod guests;
mod survey;
mod trend;
mod watcher;

pub(crate) use self::{
    demo::Demo,
    guests::{Guests, Options},
    survey::{Sighting, State, Survey},
    trend::{LASTING_MS, Trend},
};
