//! Checks a node's access settings at startup, and enforces strict access (LINK-30).

use std::{env, ffi::OsString};

use mosaik_proto::inspect::GUEST;

use super::{config::Config, error::Error};
use crate::shared::env_flags::is_switched_off;

/// The environment variable that makes every node of the process strict.
const STRICT_VARIABLE: &str = "MOSAIK_STRICT";

/// Settles whether the node is strict, and loads its secrets.
pub(crate) fn load(config: &mut Config) -> Result<(), Error> {
    config.strict = is_strict(config);
    let is_empty = strict_variable(config).is_some_and(|value| value.is_empty());
    if is_empty && !config.strict {
        tracing::warn!(
            "{STRICT_VARIABLE} is empty, so the node is not strict; set it to on or off"
        );
    }
    if let Some(secrets) = config.secrets.load(config.strict)? {
        let fingerprints = secrets.fingerprints(&config.network).join(",");
        tracing::info!(count = secrets.count(), %fingerprints, "loaded the network secrets");
        config.policy.require_secret(secrets);
    }
    Ok(())
}

/// Returns true if the program or the environment makes the node strict.
pub(super) fn is_strict(config: &Config) -> bool {
    // Any value but `off` enables it, so that a typing error never weakens a node.
    let is_set = strict_variable(config).is_some_and(|value| !value.is_empty());
    config.strict || is_set && !is_switched_off(STRICT_VARIABLE)
}

fn strict_variable(config: &Config) -> Option<OsString> {
    env::var_os(STRICT_VARIABLE).filter(|_| !config.secrets.ignore_env)
}

/// Refuses a strict node that admits any peer, and warns if other hosts can reach such a node.
pub(crate) fn check_open(config: &Config) -> Result<(), Error> {
    if !config.policy.is_open() {
        return Ok(());
    }
    // A monitoring client presents a ticket without requiring any, and serves nothing.
    if config.strict && !config.discovery.tags.contains(&GUEST) {
        return Err(Error::OpenNetwork);
    }
    if !config.reach.is_confined {
        tracing::warn!(
            "this network is open: the node reaches beyond loopback and requires no secret or ticket, so any host that knows the network's name can join it, and read and write its data; make it private with `with_secret` or MOSAIK_SECRET"
        );
    }
    Ok(())
}

/// TKT-07: refuses to start with a validator that the node would not use.
pub(crate) fn check_validators(config: &Config) -> Result<(), Error> {
    let inspection = config.identity.inspection.as_ref().and_then(|it| it.validator());
    let validators = config.policy.validators().iter().chain(inspection);
    let refused = validators.filter_map(|it| it.weakness()).find(|it| it.is_refused(config.strict));
    refused.map_or(Ok(()), |weakness| Err(Error::WeakValidator(weakness)))
}
