//! A package outside of the workspace, like those of users.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use super::{
    history::{copy, make, put, read},
    release::KEPT,
};
use crate::{command, compile::ALL, finding::Finding};

/// Folder for packages outside of the workspace, from its root.
const FOLDER: &str = "target/released";
/// Limit far above the time of any program; one that hangs becomes a finding.
const LIMIT: Duration = Duration::from_secs(240);

/// A package that is put together from kept and released files.
pub(super) struct Package {
    pub(super) folder: PathBuf,
    /// Target folder of its programs, apart from the workspace's.
    target: PathBuf,
    /// Build folder, shared with the workspace so that dependencies are built already.
    shared: PathBuf,
}

impl Package {
    /// An empty package that depends on the current crates.
    pub(super) fn current(root: &Path, name: &str) -> Result<Self, Finding> {
        let features = ["smol", "prometheus", "libtdx-attest", "otel", "dht", "upnp", "json"];
        let mut crates = format!("mosaik = {{ path = {root:?}, features = {features:?} }}\n");
        for name in ["driver-smol", "proto", "sim", "tee"] {
            crates += &format!("mosaik-{name}.path = {:?}\n", root.join(name));
        }
        Self::new(root, name, &crates)
    }

    /// An empty package that depends on the released facade in `sources`.
    pub(super) fn released(root: &Path, name: &str, sources: &Path) -> Result<Self, Finding> {
        Self::new(root, name, &format!("mosaik.path = {sources:?}\n"))
    }

    fn new(root: &Path, name: &str, crates: &str) -> Result<Self, Finding> {
        let folder = folder(root, name);
        let head = read(&root.join(KEPT).join("package.toml"))?.replace("{name}", name);
        let manifest = format!("{head}\n[dependencies]\n{crates}{}", like_workspace(root)?);
        put(&folder.join("Cargo.toml"), manifest.as_bytes())?;
        // Today's versions of all dependencies; cargo leaves out those that this package does not
        // need.
        copy(&root.join("Cargo.lock"), &folder.join("Cargo.lock"))?;
        let shared = command::target(root);
        Ok(Self { folder, target: shared.join("released").join(name), shared })
    }

    /// Runs cargo in the package; quietly, because the profile names crates that it does not use.
    pub(super) fn cargo(&self, args: &str) -> Vec<Finding> {
        let [target, shared] = [&self.target, &self.shared].map(|path| path.display().to_string());
        let env = [("CARGO_TARGET_DIR", &*target), ("CARGO_BUILD_BUILD_DIR", &*shared)];
        command::cargo_with(&self.folder, &format!("{args} --offline --quiet"), &env)
    }

    /// The path of an example that was built.
    pub(super) fn program(&self, name: &str) -> String {
        self.target.join("debug/examples").join(name).display().to_string()
    }

    /// The output of an example, run in a new folder and with an address book of its own.
    pub(super) fn run(&self, name: &str, args: &[&str]) -> Result<String, Finding> {
        let place = self.folder.join("run").join(name);
        fs::remove_dir_all(&place).ok();
        make(&place.join("book"))?;
        let (program, book) = (self.program(name), place.join("book"));
        let book = format!("MOSAIK_RUNTIME_DIR={}", book.display());
        let args = [&[&*book, &*program], args].concat();
        command::capture_within(&place, "env", &args, LIMIT)
    }
}

/// The end of a manifest: the workspace's third-party dependencies with their resolved features, and
/// its dev profile. Cargo only reuses the workspace's build of a dependency if both are the same.
fn like_workspace(root: &Path) -> Result<String, Finding> {
    // The dependencies of the macros are built for the host, with other features.
    let tree = format!(
        "tree {ALL} --exclude mosaik-macros -e normal,dev --depth 1 --no-dedupe --prefix none -f {{p}}|{{f}}"
    );
    let tree = command::capture(root, "cargo", &tree.split(' ').collect::<Vec<_>>())?;
    let (mut dependencies, mut names) = (Vec::new(), BTreeSet::new());
    let packages: BTreeSet<_> = tree.lines().filter_map(|line| line.rsplit_once('|')).collect();
    for (number, (package, features)) in packages.into_iter().enumerate() {
        let Some((name, version)) = package.split_once(" v") else { continue };
        // The version of one of our own packages is followed by its path.
        if !version.contains(' ') {
            let features: Vec<_> = features.split_terminator(',').collect();
            // A second version of a crate needs an alias.
            let key = if names.insert(name) { name.into() } else { format!("{name}-{number}") };
            dependencies.push(format!(
                "{key} = {{ package = {name:?}, version = {version:?}, default-features = false, \
                 features = {features:?} }}\n"
            ));
        }
    }
    let manifest = read(&root.join("Cargo.toml"))?;
    let profile = manifest.split("\n[").filter(|table| table.starts_with("profile.dev"));
    let profile = profile.map(|table| format!("\n[{table}"));
    Ok(dependencies.into_iter().chain(profile).collect())
}

/// The folder with this name outside of the workspace.
pub(super) fn folder(root: &Path, name: &str) -> PathBuf {
    root.join(FOLDER).join(name)
}
