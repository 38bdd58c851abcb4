//! Makes the author of each option decide whether it is a restriction.

use std::collections::BTreeSet;

use super::*;

/// The options that permit nothing more when they are unset. One whose name is that of a restriction
/// elsewhere is listed by its variable, or without one as `MOSAIK_<COMMAND>_<OPTION>`.
const HARMLESS: [&str; 10] = [
    // Grants and relaxations.
    "admins inspection allow-non-expiring never-expires leeway root insecure stale allow-stale yes \
     replace reinsert open-access",
    // The identity that a process presents.
    "key ticket kid subject secret-encoding report-data MOSAIK_TICKET_ISSUE_PEER \
     MOSAIK_TICKET_ISSUE_ISSUER MOSAIK_TICKET_ISSUE_ALG MOSAIK_TICKET_KEYGEN_ALG \
     MOSAIK_TDX_QUOTE_PEER MOSAIK_TDX_QUOTE_NETWORK MOSAIK_RESTORE_PEER",
    // Addresses and discovery. They decide who can reach a node, but not whom it admits.
    "MOSAIK_NETWORK listen listen-tcp tcp-only bootstrap mdns dht port-mapping external-addr relay \
     http metrics serve node remote url proxy no-proxy",
    // The setup of a member. Kubernetes leaves the zone empty on a node that has none.
    "data-dir name tag founders autopilot existing failure-domain",
    // Resources and times.
    "memory-limit relay-rate max-connections client-timeout max-bytes timeout wait interval \
     MOSAIK_CREATE_MAX_AGE",
    // What is read.
    "prefix from reverse since reset with-version after state at MOSAIK_GET_LIMIT MOSAIK_JOBS_LIMIT \
     MOSAIK_GROUPS_GROUP MOSAIK_MEMBERS_GROUP",
    // What is written.
    "ttl priority delay order-key once idempotency-key to save-to",
    // The inputs of `tdx`.
    "quote collateral fmspc ca early",
    // Output.
    "json log addresses out output web MOSAIK_TOP_PORT",
    // Measurements and simulations.
    "for size demo nodes seed copies tight MOSAIK_SIM_STRICT",
];

struct Declared {
    long: String,
    variable: String,
    mark: Option<Empty>,
}

impl Declared {
    /// For `restore`, the network is a condition. For other commands, it is an address.
    fn is_exception(&self) -> bool {
        self.variable == "MOSAIK_NETWORK" && self.mark.is_some()
    }
}

fn options_of(command: &Command, prefix: &str) -> Vec<Declared> {
    let prefix = format!("{prefix}{}_", command.get_name());
    let own = command.get_arguments().filter_map(|option| {
        let long = option.get_long()?;
        let variable = match option.get_env() {
            Some(name) => name.to_str()?.into(),
            None => format!("{prefix}{long}").to_uppercase().replace('-', "_"),
        };
        Some(Declared { long: long.into(), variable, mark: of(option) })
    });
    own.chain(command.get_subcommands().flat_map(|inner| options_of(inner, &prefix))).collect()
}

fn options() -> Vec<Declared> {
    options_of(&crate::definition(), "")
}

#[test]
fn cli_01_every_option_is_a_restriction_or_known_to_be_harmless() {
    let options = options();
    let harmless = BTreeSet::from_iter(HARMLESS.iter().flat_map(|names| names.split(' ')));
    let marked = options.iter().filter(|option| option.mark.is_some());
    let marked = BTreeSet::from_iter(marked.map(|option| option.long.as_str()));
    let undecided = options.iter().filter(|option| !option.is_exception()).filter(|option| {
        let is_listed = harmless.contains(&*option.variable)
            || harmless.contains(&*option.long) && !marked.contains(&*option.long);
        option.mark.is_some() == is_listed
    });
    let undecided = BTreeSet::from_iter(undecided.map(|option| &option.variable));
    assert!(undecided.is_empty(), "either mark these, or add them to HARMLESS: {undecided:#?}");
    assert!(marked.contains("require-ticket"));
}

#[test]
fn a_variable_has_the_same_mark_in_every_command() {
    let options = Vec::from_iter(options().into_iter().filter(|option| !option.is_exception()));
    for option in &options {
        let mut same = options.iter().filter(|other| other.variable == option.variable);
        assert!(same.all(|other| other.mark == option.mark), "{}", option.variable);
    }
}
