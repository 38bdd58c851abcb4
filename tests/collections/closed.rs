//! Operations on hosts that store collections which are not open (GRP-90, GRP-120).

mod advertising;
mod claims;
mod corrupt;
mod full_volume;
mod hidden_data;
mod hosts;
mod incomplete_backups;
mod migrated;
mod procedures;
mod redundancy;
mod retiring;

pub(crate) use hosts::listed_groups;
