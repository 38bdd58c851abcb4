//! Fails the start if a variable limits access in `mosaik serve`, and would not do so here.

use super::{Environment, values};
use crate::network::config::Config;

/// A restriction of `mosaik serve` that needs code in a program. Those of the HTTP gateway are not
/// listed, because the node has no gateway that they could protect.
#[derive(Debug)]
pub struct Restriction {
    /// The name of its variable.
    pub variable: &'static str,
    /// The method with which a program applies it.
    method: &'static str,
    /// What an empty value leads to.
    pub empty: Empty,
}

/// What an empty value of a restriction leads to (CLI-02, CLI-03).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Empty {
    /// An error. This is the choice for every new restriction.
    Refused,
    /// A warning. For a list of exclusions, which may well be empty.
    Allowed,
}

/// The restrictions of a member. The CLI marks the options that have these variables.
pub const RESTRICTIONS: [Restriction; 12] = [
    Restriction::new("MOSAIK_DENY", "Admission::deny", Empty::Allowed),
    Restriction::new("MOSAIK_REQUIRE_TICKET", "NetworkBuilder::require_ticket", Empty::Refused),
    Restriction::new("MOSAIK_ISSUER", "Jwt::allow_issuer", Empty::Refused),
    Restriction::new("MOSAIK_AUDIENCE", "Jwt::allow_audience", Empty::Refused),
    Restriction::new("MOSAIK_SERVE_ALG", "Jwt::with_key", Empty::Refused),
    Restriction::new("MOSAIK_SERVE_CLAIM", "Jwt::require_claim", Empty::Refused),
    Restriction::new("MOSAIK_SERVE_PEER_CLAIM", "Jwt::peer_claim", Empty::Refused),
    Restriction::new("MOSAIK_MEMBERS", "CollectionConfig::require", Empty::Refused),
    Restriction::new("MOSAIK_SERVE_READERS", "Api::readers", Empty::Refused),
    Restriction::new("MOSAIK_SERVE_WRITERS", "Api::writers", Empty::Refused),
    Restriction::new("MOSAIK_SERVE_CREATORS", "Api::creators", Empty::Refused),
    Restriction::new("MOSAIK_RIGHTS", "Api::rights", Empty::Refused),
];

/// The restrictions that every node applies, if their names are exact.
const OF_EVERY_NODE: [&str; 3] = ["MOSAIK_SECRET", "MOSAIK_SECRET_FILE", "MOSAIK_STRICT"];

impl Restriction {
    const fn new(variable: &'static str, method: &'static str, empty: Empty) -> Self {
        Self { variable, method, empty }
    }

    /// Returns true if the value spells out the default, which restricts nothing.
    fn is_default(&self, value: &str) -> bool {
        match self.variable {
            "MOSAIK_RIGHTS" => values::switch(value) == Ok(false),
            "MOSAIK_MEMBERS"
            | "MOSAIK_SERVE_READERS"
            | "MOSAIK_SERVE_WRITERS"
            | "MOSAIK_SERVE_CREATORS" => value.eq_ignore_ascii_case("anybody"),
            _ => false,
        }
    }
}

impl Environment {
    /// Every node reads the secret from the environment, but only if its program has set none.
    pub(super) fn apply_secrets(&mut self, config: &mut Config) {
        let file = self.path("MOSAIK_SECRET_FILE");
        let text = self.take("MOSAIK_SECRET");
        let secrets = &mut config.secrets;
        if secrets.given.is_empty() && secrets.file.is_none() {
            secrets.file = file;
            return;
        }
        let unapplied = match (file, text) {
            (Some(file), _) if secrets.file.as_ref() != Some(&file) => "MOSAIK_SECRET_FILE",
            (None, Some(text)) if !secrets.given.contains(&text.to_string_lossy().parse()) => {
                "MOSAIK_SECRET"
            }
            _ => return,
        };
        self.problems.push(format!(
            "{unapplied} is set, but this program sets another secret, so the variable would not \
             restrict access. Remove it, or the call of `with_secret` or `with_secret_file`"
        ));
    }

    pub(super) fn refuse_restrictions(&mut self) {
        // A name with a byte-order mark or in lower case was still meant to restrict.
        self.variables.retain(|name, value| {
            let is_exact = *name == values::canonical(name);
            let name = values::canonical(name);
            if !is_exact && OF_EVERY_NODE.contains(&&*name) {
                self.problems.push(format!(
                    "{name} would be ignored, because its name has a byte-order mark, white space \
                     or lower case. Correct the name"
                ));
            }
            let Some(restriction) = RESTRICTIONS.iter().find(|it| it.variable == name) else {
                return true;
            };
            let value = values::trimmed(value);
            if !values::is_void(&value) {
                if !restriction.is_default(&value) {
                    self.problems.push(format!(
                        "{name} is set, but this program does not apply it, so it would not \
                         restrict access. Use `{}` in the program, and remove the variable",
                        restriction.method
                    ));
                }
            } else if restriction.empty == Empty::Refused {
                self.problems.push(format!("{name} is empty. Remove it"));
            } else {
                tracing::warn!("{name} is empty, and restricts nothing; remove it");
            }
            false
        });
    }
}
