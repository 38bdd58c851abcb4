//! Warns of the `MOSAIK_*` variables that have no effect. A misspelled restriction would otherwise
//! leave a member open without a trace.

use std::ffi::OsStr;

use clap::{ArgMatches, parser::ValueSource};
use mosaik::__private::driver::values::{is_blank, repaired, trimmed};
use strsim::jaro_winkler;

use super::{ROOT, SECRET, SERVERS, Selected, Variable, Variables, set_variables};

/// The variables that `mosaik lock` gives to its command, and those of tests and benchmarks.
const FOR_OTHER_PROGRAMS: [&str; 9] = [
    "MOSAIK_LOCK_NAME",
    "MOSAIK_LOCK_TOKEN",
    "MOSAIK_SIM_SEED",
    "MOSAIK_SIM_KEEP",
    "MOSAIK_SIM_TRACE",
    "MOSAIK_BIN",
    "MOSAIK_MUTANT",
    "MOSAIK_REQUIRE_ALL",
    "MOSAIK_TDX_FIXTURES",
];
/// What a variable of the running command gains in similarity over those of other commands.
const OWN_BONUS: f64 = 0.03;

impl Variables {
    pub(crate) fn warn_of_unused(&self, selected: &Selected<'_>) {
        let Selected { prefix, command, matches, .. } = selected;
        let has_options = command.get_arguments().any(|option| option.get_long().is_some());
        // Hidden commands are started by another one, which has warned.
        if command.is_hide_set() || !has_options {
            return;
        }
        for (name, value) in set_variables().filter(|(_, value)| !trimmed(value).is_empty()) {
            // `refuse_unread` reports these.
            if selected.has_prefix_of(&name) && self.find(&name).is_none() {
                continue;
            }
            if let Some(problem) = self.problem(&name, &value, prefix, matches) {
                errln!("warning: {} {problem}", name.escape_debug());
            }
        }
    }

    fn problem(
        &self,
        given: &str,
        value: &OsStr,
        command: &str,
        matches: &ArgMatches,
    ) -> Option<String> {
        let name = given.trim_matches(is_blank);
        if !name.to_uppercase().starts_with("MOSAIK_") || is_for_other_program(name, value) {
            return None;
        }
        // Such a name is not adopted, which could move a running member to another network.
        if name != given && self.find(name).is_some() {
            return Some(format!(
                "is ignored, because its name has a byte-order mark or white space; write {name}"
            ));
        }
        let Some(variable) = self.find(name) else {
            let nearest = self.nearest(&name.to_uppercase(), command)?;
            return Some(format!(
                "is not a variable of mosaik, and is ignored; the nearest is {nearest}"
            ));
        };
        if let Some(own) = self.unset_counterpart(variable, command, matches) {
            return Some(format!("is for another command, and is ignored; this one reads {own}"));
        }
        if let Some(own) = self.unset_guest_variable(name, command, matches) {
            return Some(format!("is for `node` and `serve`, and is ignored; clients read {own}"));
        }
        let cleaned = trimmed(value);
        let is_kept = value.to_str()? != cleaned && repaired(value, false).is_none();
        (is_kept && name != SECRET).then(|| {
            format!(
                "has stray characters, which are kept because the path {value:?} exists; rename \
                 that to {cleaned:?} while nothing uses it"
            )
        })
    }

    /// Returns the variable in which a server expects what `variable` tells another server, if that
    /// option is not set.
    fn unset_counterpart(
        &self,
        variable: &Variable,
        command: &str,
        matches: &ArgMatches,
    ) -> Option<&str> {
        if !SERVERS.contains(&command) || !SERVERS.contains(&&*variable.command) {
            return None;
        }
        let name = match (variable.name.as_str(), command) {
            ("MOSAIK_HTTP_LISTEN", "MOSAIK_SERVE") => "MOSAIK_SERVE_HTTP".into(),
            (name, _) => format!("{command}{}", name.strip_prefix(&variable.command)?),
        };
        let own = self.find(&name).filter(|own| own.name != variable.name)?;
        let source = matches.value_source(own.option.as_ref()?.as_str());
        matches!(source, None | Some(ValueSource::DefaultValue)).then_some(&own.name)
    }

    /// Returns the variable in which a client expects the credential that `name` gives a node, if that
    /// option is not set.
    fn unset_guest_variable(
        &self,
        name: &str,
        command: &str,
        matches: &ArgMatches,
    ) -> Option<&str> {
        let name = format!("MOSAIK_GUEST_{}", after(ROOT, name));
        let own = self.0.iter().find(|own| own.name == name && own.command == command)?;
        // A command on a data directory needs no credentials, and often has the member's variables.
        let is_local = matches!(matches.try_get_one("remote"), Ok(Some(&false)))
            && !matches.contains_id("node");
        (!is_local && !matches.contains_id(own.option.as_ref()?.as_str())).then_some(&own.name)
    }

    /// Returns the most similar name. Users omit or add the command, so that part may differ.
    pub(super) fn nearest(&self, name: &str, command: &str) -> Option<&str> {
        let similarity = |variable: &Variable| {
            let whole = jaro_winkler(after(ROOT, name), after(ROOT, &variable.name));
            let commands = [command, &variable.command];
            let option = after(&variable.command, &variable.name);
            let options = commands.map(|command| jaro_winkler(after(command, name), option));
            let is_own = variable.command == command || variable.command == ROOT;
            options.into_iter().fold(whole, f64::max) + if is_own { OWN_BONUS } else { 0.0 }
        };
        let rated = self.0.iter().map(|variable| (similarity(variable), variable.name.as_str()));
        rated.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, name)| name)
    }
}

/// Returns the part of a name after `prefix`, or else after `MOSAIK`.
fn after<'a>(prefix: &str, name: &'a str) -> &'a str {
    let strip = |prefix: &str| name.strip_prefix(prefix)?.strip_prefix('_');
    strip(prefix).or_else(|| strip(ROOT)).unwrap_or(name)
}

pub(super) fn is_for_other_program(name: &str, value: &OsStr) -> bool {
    FOR_OTHER_PROGRAMS.contains(&name)
        || name.starts_with("MOSAIK_TEST_")
        || is_service_link(name, &value.to_string_lossy())
}

/// Returns true for what Kubernetes sets for each Service whose name starts with `mosaik`, such as
/// `MOSAIK_SERVICE_HOST`, `MOSAIK_PORT=udp://10.96.0.7:4400` and `MOSAIK_PORT_4400_UDP_ADDR`.
fn is_service_link(name: &str, value: &str) -> bool {
    let has_port_number = |(at, word): (usize, &str)| {
        name[at + word.len()..].starts_with(|next: char| next.is_ascii_digit())
    };
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.ends_with("_PORT") && value.contains("://")
        || name.match_indices("_PORT_").any(has_port_number)
}
