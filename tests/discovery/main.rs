//! Discovery over real links: finding each other, staying, leaving, and admission.

#[path = "../common/mod.rs"]
mod common;
#[path = "../support/scratch.rs"]
mod scratch;

mod admission;
mod bootstrap;
mod departure;
mod feed;
mod links;
mod meeting;
mod relay;
mod search;
mod seeds;
mod zones;
