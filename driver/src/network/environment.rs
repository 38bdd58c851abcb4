//! Configures a node from the variables of `mosaik serve` (NODE-07).
//!
//! `restrictions` refuses the variables that limit access and that a library node does not apply.

mod restrictions;
#[cfg(test)]
mod tests;
pub(crate) mod values;

use std::{collections::BTreeMap, env, ffi::OsString, io, path::PathBuf};

use mosaik_proto::raft::Founders;

use self::values::{is_blank, trimmed};
use super::{config::Config, error::Error, failure_domain, inspect::Inspection};
use crate::bootstrap::seed::{DEFAULT_PORT, Seeds as _};

const PREFIX: &str = "MOSAIK_";
const DATA_DIR: &str = "MOSAIK_DATA_DIR";
const FOUNDERS: &str = "MOSAIK_FOUNDERS";
/// The starts of the names that every node reads, or that concern only clients, the log, the HTTP
/// gateway or Kubernetes. They are not reported as ignored.
const READ_ELSEWHERE: [&str; 16] = [
    "MOSAIK_OPEN_ACCESS",
    "MOSAIK_STRICT",
    "MOSAIK_MDNS",
    "MOSAIK_PORT",
    "MOSAIK_RUNTIME_DIR",
    "MOSAIK_MALLOC_TRIM",
    "MOSAIK_SMOL_THREADS",
    "MOSAIK_LOG",
    "MOSAIK_TIMEOUT",
    "MOSAIK_GUEST_",
    "MOSAIK_LOCK_",
    "MOSAIK_HTTP_",
    "MOSAIK_TLS_",
    "MOSAIK_SERVE_TOKEN_FILE",
    "MOSAIK_SERVICE_",
    "MOSAIK_REQUIRE_ALL",
];

/// The `MOSAIK_*` variables that have not been applied yet.
#[derive(Clone, Default)]
pub(super) struct Environment {
    variables: BTreeMap<String, OsString>,
    /// The names of the applied variables. Values are never logged, since some are secret.
    applied: Vec<&'static str>,
    /// The node's name and the texts of its tags, which outlast a later `with_inspection`.
    name: Option<String>,
    labels: Vec<String>,
    /// True if `MOSAIK_DATA_DIR` is set, even to a blank value.
    names_data_dir: bool,
    /// One sentence for each variable that fails the start.
    problems: Vec<String>,
}

impl Environment {
    pub(super) fn of_process() -> Self {
        Self::new(env::vars_os())
    }

    fn new(variables: impl IntoIterator<Item = (OsString, OsString)>) -> Self {
        let ours = variables.into_iter().filter_map(|(name, value)| {
            // Windows ignores the case of a name.
            let name = if cfg!(windows) { name.to_ascii_uppercase() } else { name };
            let name = name.into_string().ok()?;
            values::canonical(&name).starts_with(PREFIX).then_some((name, value))
        });
        Self { variables: ours.collect(), ..Self::default() }
    }

    /// Applies the settings that later calls of the builder may replace. A node in the
    /// application's own loop has a socket already, and so no default port.
    pub(super) fn apply(&mut self, config: &mut Config, binds_ports: bool) {
        let seeds = self.apply_seeds(config);
        config.has_default_tcp = binds_ports;
        self.apply_addresses(config, binds_ports && seeds > 0);
        self.apply_membership(config, seeds);
        self.apply_identity(config);
        self.apply_metrics(config);
    }

    /// Applies what depends on the final configuration, and accounts for all other variables.
    pub(super) fn finish(mut self, config: &mut Config) -> Result<(), Error> {
        self.apply_secrets(config);
        self.refuse_restrictions();
        // An unfilled template would give a server that loses its data when it stops.
        if self.names_data_dir && config.identity.data_dir.is_none() {
            let advice = "set a directory, or unset it to keep all data in memory";
            self.problems.push(format!("{DATA_DIR} names no directory; {advice}"));
        }
        self.problems.is_empty().ok_or_else(|| Error::Environment(self.problems.join("; ")))?;
        tracing::info!(variables = self.applied.join(","), "read settings from the environment");
        for name in self.ignored(config) {
            tracing::warn!(
                "{} is ignored; `NetworkBuilder::with_env` lists the variables that a program reads",
                name.escape_debug()
            );
        }
        if self.name.is_some() || !self.labels.is_empty() {
            let inspection = config.identity.inspection.take().unwrap_or_else(Inspection::from_env);
            let inspection = self.name.into_iter().fold(inspection, Inspection::named);
            config.identity.inspection = Some(inspection.with_labels(self.labels));
        }
        Ok(())
    }

    /// Returns the number of seeds.
    fn apply_seeds(&mut self, config: &mut Config) -> usize {
        const NAME: &str = "MOSAIK_BOOTSTRAP";
        if self.variables.get(NAME).is_some_and(|value| trimmed(value).is_empty()) {
            tracing::warn!("{NAME} is empty, so it adds no seed; set a value, or remove it");
        }
        let seeds = values::seeds(&self.list(NAME, values::seed));
        config.extras.bootstrap.extend(seeds.iter().into_seeds());
        seeds.len()
    }

    fn apply_addresses(&mut self, config: &mut Config, needs_known_port: bool) {
        let udp = self.list("MOSAIK_LISTEN", values::listen);
        if !udp.is_empty() {
            config.set_addrs(values::listen_addrs(&udp).into_iter().collect());
        } else if config.addrs.is_empty() && needs_known_port {
            let port = Vec::from_iter(values::listen(&DEFAULT_PORT.to_string()));
            config.addrs = values::listen_addrs(&port).into_iter().collect();
        }
        let tcp = self.list("MOSAIK_LISTEN_TCP", values::listen_tcp);
        if !tcp.is_empty() {
            config.has_default_tcp = false;
            config.reach.tcp = values::listen_addrs(&Vec::from_iter(tcp.into_iter().flatten()))
                .into_iter()
                .collect();
        }
    }

    fn apply_membership(&mut self, config: &mut Config, seeds: usize) {
        let of_every_node = self.value(FOUNDERS, values::founders);
        match self.value("MOSAIK_SERVE_FOUNDERS", values::founders).or(of_every_node) {
            Some(count) => config.founders = Founders::Count(count.into()),
            None if seeds > 0 && config.founders == Founders::Anybody => {
                config.founders = Founders::Count(values::default_founders(seeds));
            }
            None => {}
        }
        let options = &mut config.member_options;
        if let Some(is_on) = self.value("MOSAIK_AUTOPILOT", values::switch) {
            options.autopilot = is_on;
            options.begins_with_gap = is_on;
        }
        if let Some(is_on) = self.value("MOSAIK_EXISTING", values::switch) {
            options.existing_network = is_on;
        }
        if let Some(name) = self.value("MOSAIK_FAILURE_DOMAIN", values::name) {
            options.failure_domain = failure_domain::id(&name);
        }
    }

    fn apply_identity(&mut self, config: &mut Config) {
        self.names_data_dir = self.variables.contains_key(DATA_DIR);
        if let Some(dir) = self.path(DATA_DIR) {
            match values::reject_dash(&dir) {
                Ok(()) => config.identity.data_dir = Some(dir),
                Err(cause) => self.invalid(DATA_DIR, "-", cause),
            }
        }
        let tags = self.list("MOSAIK_TAG", values::name);
        config.extras.tags.extend(crate::shared::tag_names::declare(&tags));
        self.labels.extend(tags);
        self.name = self.value("MOSAIK_NAME", values::name);
    }

    fn apply_metrics(&mut self, config: &mut Config) {
        let Some(addr) = self.value("MOSAIK_METRICS", values::metrics_addr) else { return };
        if !cfg!(feature = "prometheus") {
            let text =
                "MOSAIK_METRICS is set, but this program lacks mosaik's feature `prometheus`";
            return self.problems.push(text.into());
        }
        config.prometheus = Some(addr);
        if !super::confinement::is_loopback(addr.ip()) {
            config.access.leaves_host = Some("MOSAIK_METRICS");
        }
    }

    /// Returns the names of the remaining variables that were probably meant for this node.
    fn ignored<'a>(&'a self, config: &'a Config) -> impl Iterator<Item = &'a str> {
        let has_effect = |name: &str, value: &str| match name {
            // The program names its network, and the CLI beside it needs the same name.
            "MOSAIK_NETWORK" => config.network == mosaik_proto::NetworkId::from(value),
            "MOSAIK_INSPECTION" => {
                config.identity.inspection.as_ref().is_none_or(|it| it.is_from_env)
            }
            _ => READ_ELSEWHERE.iter().any(|start| name.starts_with(start)),
        };
        let remaining = self.variables.iter().map(|(name, value)| (name.as_str(), trimmed(value)));
        remaining
            .filter(move |(name, value)| !value.is_empty() && !has_effect(name, value))
            .map(|(name, _)| name)
    }

    /// Removes a variable, and returns its value unless it is blank. Templates of services and
    /// containers often define unused variables as empty.
    fn take(&mut self, name: &'static str) -> Option<OsString> {
        let value = self.variables.remove(name).filter(|value| !trimmed(value).is_empty())?;
        self.applied.push(name);
        Some(value)
    }

    fn path(&mut self, name: &'static str) -> Option<PathBuf> {
        let value = self.take(name)?;
        Some(values::repaired(&value, false).map_or_else(|| value.into(), PathBuf::from))
    }

    fn value<T>(&mut self, name: &'static str, parse: Parser<T>) -> Option<T> {
        let text = self.text(name)?;
        self.parse(name, &text, parse)
    }

    fn list<T>(&mut self, name: &'static str, parse: Parser<T>) -> Vec<T> {
        let Some(text) = self.text(name) else { return Vec::new() };
        text.split(',').filter_map(|item| self.parse(name, item, parse)).collect()
    }

    fn text(&mut self, name: &'static str) -> Option<String> {
        let text = self.take(name)?.into_string();
        text.map_err(|text| self.invalid(name, &trimmed(&text), "expected UTF-8")).ok()
    }

    fn parse<T>(&mut self, name: &str, text: &str, parse: Parser<T>) -> Option<T> {
        let text = text.trim_matches(is_blank);
        parse(text).map_err(|cause| self.invalid(name, text, cause)).ok()
    }

    fn invalid(&mut self, name: &str, text: &str, cause: &str) {
        self.problems.push(format!("invalid value {text:?} for {name}: {cause}"));
    }
}

/// Every node reads its founders from the environment, but only if its program has set none.
pub(super) fn read_founders(config: &mut Config) -> Result<(), Error> {
    if config.secrets.ignore_env || config.founders != Founders::Anybody {
        return Ok(());
    }
    let mut environment = Environment::of_process();
    if let Some(count) = environment.value(FOUNDERS, values::founders) {
        config.founders = Founders::Count(count.into());
    }
    environment.problems.pop().map_or(Ok(()), |problem| Err(Error::Environment(problem)))
}

/// Names the variables that choose the addresses, since port 4400 may be a default that nobody set.
pub(super) fn advise(error: Error) -> Error {
    let Error::Bind(cause) = error else { return error };
    let advice = "choose others with MOSAIK_LISTEN, which is 4400 by default if there are seeds, or \
                  MOSAIK_LISTEN_TCP";
    Error::Bind(io::Error::new(cause.kind(), format!("{cause}; {advice}")))
}

type Parser<T> = fn(&str) -> Result<T, &'static str>;
