//! The workspace's packages and their declared dependencies, from `cargo metadata`.

use std::path::Path;

use serde_json::Value;

use crate::{command, finding::Finding};

/// A package of the workspace.
#[derive(Clone, Debug, Default)]
pub(crate) struct Package {
    pub(crate) name: String,
    /// Dependencies in its manifest, for all features and platforms.
    pub(crate) asks: Vec<Ask>,
}

/// A line of a manifest's dependencies.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ask {
    pub(crate) name: String,
    /// `None` for a normal dependency, else `dev` or `build`.
    pub(crate) kind: Option<String>,
    pub(crate) optional: bool,
    pub(crate) features: Vec<String>,
}

impl Ask {
    /// True for a dependency that only tests, benches and examples have.
    pub(crate) fn is_dev(&self) -> bool {
        self.kind.as_deref() == Some("dev")
    }
}

/// Returns the packages of the workspace.
pub(crate) fn packages(root: &Path) -> Result<Vec<Package>, Finding> {
    let json = command::capture(root, "cargo", &["metadata", "--format-version=1", "--no-deps"])?;
    let metadata: Value = serde_json::from_str(&json)
        .map_err(|error| Finding::new("cargo metadata", error.to_string()))?;
    Ok(list(&metadata["packages"]).map(package).collect())
}

fn package(value: &Value) -> Package {
    Package { name: text(&value["name"]), asks: list(&value["dependencies"]).map(ask).collect() }
}

fn ask(value: &Value) -> Ask {
    Ask {
        name: text(&value["name"]),
        kind: value["kind"].as_str().map(str::to_owned),
        optional: value["optional"] == true,
        features: list(&value["features"]).map(text).collect(),
    }
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
