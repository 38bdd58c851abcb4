//! Discovery over real links: finding each other, staying, leaving, and admission.

#[path = "../common/mod.rs"]
mod common;

mod admission;
mod bootstrap;
mod departure;
mod feed;
mod links;
mod meeting;
mod relay;
mod zones;
