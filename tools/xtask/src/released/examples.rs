//! Type-checks the examples of the latest release with the current crates.

use std::{fs, path::Path};

use super::{
    Checked,
    current::Current,
    history::{files, folder, sources},
    release::LATEST,
};

const FOLDERS: [&str; 2] = ["examples/", "proto/examples/"];
/// The library that `orderbook` and `demo` use.
const LIBRARY: &str = "examples/orderbook/lib.rs";
/// The examples whose files other examples use too.
const SHARED: [&str; 2] = ["game", "orderbook"];

/// Checks the examples that have changed since. The workspace's build has the others.
pub(super) fn check(current: &Current) -> Checked {
    let root = &current.root;
    let sources = sources(root)?;
    let files = files(root)?;
    let is_changed = |path: &&String| {
        path.ends_with(".rs") && fs::read(root.join(path)).ok() != fs::read(sources.join(path)).ok()
    };
    let changed = Vec::from_iter(files.iter().filter(is_changed).filter_map(|it| example_of(it)));
    let is_shared_changed = SHARED.iter().any(|name| changed.contains(name));
    let check = |path: &str, args: &[&str]| {
        current.type_check(&format!("{path} of {}", LATEST.version), &sources.join(path), args)
    };

    let mut found = check(LIBRARY, &["--crate-name=orderbook", "--crate-type=lib"])?;
    let library = folder(root, "checked/liborderbook.rmeta");
    let library = format!("--extern=orderbook={}", library.display());
    for path in files.iter().filter(|path| is_program(path)) {
        if is_shared_changed || example_of(path).is_some_and(|name| changed.contains(&name)) {
            found
                .extend(check(path, &["--crate-name=example", "--cfg=feature=\"dht\"", &library])?);
        }
    }
    Ok(found)
}

/// The name of the example to which a file belongs.
fn example_of(path: &str) -> Option<&str> {
    FOLDERS.iter().find_map(|folder| path.strip_prefix(folder))?.split(['/', '.']).next()
}

fn is_program(path: &str) -> bool {
    let Some(name) = example_of(path) else { return false };
    [format!("examples/{name}.rs"), format!("examples/{name}/main.rs")]
        .iter()
        .any(|root| Path::new(path).ends_with(root))
}
