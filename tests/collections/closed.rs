//! Operations on hosts that store collections which are not open (GRP-90, GRP-120).

mod advertising;
mod corrupt;
mod hidden_data;
mod hosts;
mod migrated;
mod procedures;
mod redundancy;
mod retiring;

pub(super) use hosts::listed_groups;
