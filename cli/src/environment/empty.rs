//! Finds the restrictions that are empty, as a template leaves them (CLI-02, CLI-03).

use std::env;

use clap::{Arg, parser::ValueSource};
use mosaik::__private::driver::values::{is_void, trimmed};

use super::{SECRET, Selected, Variables};
use crate::restriction::{self, Empty};

const SECRET_FILE: &str = "MOSAIK_SECRET_FILE";

impl Variables {
    /// Warns of the empty restrictions of the running command, or refuses them.
    pub(crate) fn check_restrictions(&self, selected: &Selected<'_>) -> Result<(), String> {
        let mut refusals = Vec::new();
        for option in selected.command.get_arguments() {
            let Some(empty) = restriction::of(option) else { continue };
            let Some(Found { cause, effect }) = self.find_empty(option, selected) else { continue };
            if empty == Empty::Refused {
                refusals.push(cause);
            } else {
                errln!("warning: {cause}{effect}; set a value, or remove it");
            }
        }
        if refusals.is_empty() {
            return Ok(());
        }
        Err(format!("{}; nothing changed. Set a value, or remove it", refusals.join("; ")))
    }

    fn find_empty(&self, option: &Arg, selected: &Selected<'_>) -> Option<Found> {
        let id = option.get_id().as_str();
        let flag = format!("--{}", option.get_long()?);
        let variable = self.name_of(option, selected);
        let void = variable.filter(|it| env::var_os(it).is_some_and(|it| is_void(&trimmed(&it))));
        if matches!(selected.matches.value_source(id), None | Some(ValueSource::DefaultValue)) {
            // `bind` hides a blank variable from clap. A template may offer both forms of the secret,
            // and fill in one.
            let variable = void.filter(|it| *it != SECRET_FILE || env::var_os(SECRET).is_none())?;
            let effect = format!(", so {flag} is not set");
            return Some(Found { cause: format!("{variable} is empty"), effect });
        }
        let source = void.unwrap_or(&flag);
        // `""` is a JSON value like any other.
        let is_json = option.get_value_names().is_some_and(|names| names == ["JSON"]);
        let mut values = selected.matches.get_raw(id)?;
        (!is_json && values.any(|value| value.to_str().is_some_and(is_void)))
            .then(|| Found { cause: format!("{source} is empty"), effect: String::new() })
    }
}

/// An empty restriction.
struct Found {
    cause: String,
    /// The rest of the warning's sentence.
    effect: String,
}
