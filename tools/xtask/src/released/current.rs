//! The workspace's debug build, and the compilation of other sources against it.
//!
//! For a package outside of the workspace, cargo would build all of our crates a second time. So
//! this calls `rustc` and `rustdoc` itself, with the libraries that cargo reports.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use serde_json::Value;

use super::{
    dependencies::{self, Dependency},
    history::{folder, make, put},
};
use crate::{command, finding::Finding, test_build};

/// The built crates of the working tree.
#[derive(Clone)]
pub(super) struct Current {
    pub(super) root: PathBuf,
    /// Cargo's messages about our own targets, except tests.
    pub(super) artifacts: Vec<Value>,
    /// The files of the libraries that a program can name, by crate name.
    pub(super) libraries: BTreeMap<String, String>,
}

impl Current {
    /// Builds these targets. After `cargo xtask test`, all are up to date.
    pub(super) fn build(root: &Path, targets: &str) -> Result<Self, Finding> {
        let messages = test_build::messages(root, targets)?;
        let mut built: Vec<Value> = messages.lines().flat_map(serde_json::from_str).collect();
        let compiled = built.iter().filter(|artifact| artifact["fresh"] == false);
        let names: Vec<_> = compiled.map(|artifact| text(&artifact["target"]["name"])).collect();
        println!("targets that were not up to date: {names:?}");
        built.retain(|artifact| artifact["profile"]["test"] == false);

        let mut libraries = BTreeMap::new();
        for dependency in dependencies::direct(root)? {
            let builds = built.iter().filter(|artifact| is_build_of(artifact, &dependency));
            libraries.extend(builds.filter_map(library));
        }
        built.retain(|artifact| text(&artifact["package_id"]).starts_with("path+"));
        libraries.extend(built.iter().filter_map(library));
        Ok(Self { root: root.into(), artifacts: built, libraries })
    }

    /// The path of a file or folder in `target/debug`.
    pub(super) fn built(&self, path: &str) -> String {
        command::target(&self.root).join("debug").join(path).display().to_string()
    }

    /// Compiles a program, and returns its path.
    pub(super) fn program(
        &self,
        source: &Path,
        name: &str,
        features: &[&str],
        env: &[(&str, &str)],
    ) -> Result<String, Finding> {
        let programs = folder(&self.root, "programs");
        make(&programs)?;
        let program = programs.join([&[name], features].concat().join("-")).display().to_string();
        let mut args = vec![format!("--crate-name={name}"), "-o".into(), program.clone()];
        args.extend(features.iter().map(|name| feature(name)));
        self.compile("rustc", source, &args, env)?;
        Ok(program)
    }

    /// Runs `rustc` or `rustdoc` with all libraries, and with its output visible.
    pub(super) fn compile(
        &self,
        tool: &str,
        source: &Path,
        args: &[String],
        env: &[(&str, &str)],
    ) -> Result<(), Finding> {
        let mut all = vec![
            "--edition=2024".to_owned(),
            "--cap-lints=allow".to_owned(),
            format!("-Ldependency={}", self.built("deps")),
        ];
        all.extend(self.libraries.iter().map(|(name, file)| format!("--extern={name}={file}")));
        all.extend_from_slice(args);
        // A file keeps the printed command short.
        let file = folder(&self.root, &format!("{tool}-{}.args", std::process::id()));
        put(&file, all.join("\n").as_bytes())?;
        let source = source.display().to_string();
        let args = [&*source, &format!("@{}", file.display())];
        let env = [env, &[("CARGO_PKG_VERSION", env!("CARGO_PKG_VERSION"))]].concat();
        command::run(&self.root, tool, &args, &env).pop().map_or(Ok(()), Err)
    }
}

/// The compiler's argument that enables a feature.
pub(super) fn feature(name: &str) -> String {
    format!("--cfg=feature={name:?}")
}

pub(super) fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

pub(super) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn is_build_of(artifact: &Value, dependency: &Dependency) -> bool {
    let Dependency { name, version, features } = dependency;
    text(&artifact["package_id"]).ends_with(&format!("#{name}@{version}"))
        && list(&artifact["features"]).eq(features)
}

/// The crate name and the file of an artifact that is a library.
fn library(artifact: &Value) -> Option<(String, String)> {
    let is_macro = artifact["target"]["kind"][0] == "proc-macro";
    let mut files = list(&artifact["filenames"]).map(text);
    let file = files.find(|file| is_macro || file.ends_with(".rlib"))?;
    Some((text(&artifact["target"]["name"]), file))
}
