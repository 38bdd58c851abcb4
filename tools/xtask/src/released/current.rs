//! The workspace's debug build, and the compilation of other sources against it.
//!
//! For a package outside of the workspace, cargo would build all of our crates a second time. So
//! this calls `rustc` itself, with the libraries that cargo reports.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use serde_json::Value;

use super::{
    Checked,
    dependencies::{self, Dependency},
    history::{folder, put},
};
use crate::{command, finding::Finding, test_build};

/// The CLI, and any example, for which cargo builds the dependencies of all examples.
const TARGETS: &str = "--bin mosaik --example shop";

/// The built crates of the working tree.
pub(super) struct Current {
    pub(super) root: PathBuf,
    /// The files of the libraries that a program can name, by crate name.
    libraries: BTreeMap<String, String>,
    /// The folders of all libraries, in which the compiler finds the indirect dependencies.
    folders: BTreeSet<PathBuf>,
}

impl Current {
    /// Builds the crates. After `cargo xtask test`, all are up to date.
    pub(super) fn build(root: &Path) -> Result<Self, Finding> {
        let messages = test_build::messages(root, TARGETS)?;
        let mut built: Vec<Value> = messages.lines().flat_map(serde_json::from_str).collect();
        let compiled = built.iter().filter(|artifact| artifact["fresh"] == false);
        let names: Vec<_> = compiled.map(|artifact| text(&artifact["target"]["name"])).collect();
        println!("targets that were not up to date: {names:?}");
        built.retain(|artifact| artifact["profile"]["test"] == false);
        let files = built.iter().flat_map(|artifact| list(&artifact["filenames"]).map(text));
        let folders = files.filter_map(|file| Some(Path::new(&file).parent()?.into())).collect();

        let mut libraries = BTreeMap::new();
        for dependency in dependencies::direct(root)? {
            let builds = built.iter().filter(|artifact| is_build_of(artifact, &dependency));
            libraries.extend(builds.filter_map(library));
        }
        built.retain(|artifact| text(&artifact["package_id"]).starts_with("path+"));
        libraries.extend(built.iter().filter_map(library));
        Ok(Self { root: root.into(), libraries, folders })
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
        env: &[(&str, &str)],
    ) -> Result<String, Finding> {
        let programs = folder(&self.root, "programs");
        self.rustc(source, &programs, &[&format!("--crate-name={name}")], env)?;
        Ok(programs.join(name).display().to_string())
    }

    /// Type-checks a crate into the folder `checked`. Each error is a finding under `name`.
    pub(super) fn type_check(&self, name: &str, source: &Path, args: &[&str]) -> Checked {
        println!("checking {name}");
        let args = [args, &["--emit=metadata", "--error-format=short"]].concat();
        let Err(failure) = self.rustc(source, &folder(&self.root, "checked"), &args, &[]) else {
            return Ok(Vec::new());
        };
        let output = failure.to_string();
        let errors = output.lines().filter_map(|line| line.rsplit_once(": error"));
        let found = Vec::from_iter(errors.map(|(_, it)| Finding::new(name, format!("error{it}"))));
        if found.is_empty() { Err(failure) } else { Ok(found) }
    }

    /// Runs the compiler with all libraries. A finding has its errors.
    fn rustc(
        &self,
        source: &Path,
        output: &Path,
        args: &[&str],
        env: &[(&str, &str)],
    ) -> Result<(), Finding> {
        let mut all = vec![
            "--edition=2024".to_owned(),
            "--cap-lints=allow".to_owned(),
            format!("--out-dir={}", output.display()),
        ];
        all.extend(self.folders.iter().map(|it| format!("-Ldependency={}", it.display())));
        all.extend(args.iter().map(|arg| (*arg).to_owned()));
        for (name, file) in &self.libraries {
            let flag = format!("--extern={name}=");
            if !args.iter().any(|arg| arg.starts_with(&flag)) {
                all.push(format!("{flag}{file}"));
            }
        }
        // A file keeps the command in a finding short.
        let file = folder(&self.root, &format!("rustc-{}.args", std::process::id()));
        put(&file, all.join("\n").as_bytes())?;
        let args = [&*source.display().to_string(), &format!("@{}", file.display())];
        let env = [env, &[("CARGO_PKG_VERSION", env!("CARGO_PKG_VERSION"))]].concat();
        command::capture_with(&self.root, "rustc", &args, &env).map(drop)
    }
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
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
