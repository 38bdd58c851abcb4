//! Finds the programs in `examples/`.

use std::{
    env,
    path::{Path, PathBuf},
    process::Command,
};

/// Returns `target/<profile>`. Cargo puts a test into its `build/<package>/<hash>/out`.
pub fn profile_dir() -> PathBuf {
    let test = env::current_exe().expect("the test binary has a path");
    test.ancestors().nth(5).expect("the test is in cargo's build directory").into()
}

/// The path of an example. `cargo test` builds the examples unless `--test` selects a test binary;
/// in that case this builds a missing example.
pub fn example(name: &str) -> PathBuf {
    let profile = profile_dir();
    let path = profile.join("examples").join(name).with_extension(env::consts::EXE_EXTENSION);
    if !path.exists() {
        let mut build = Command::new(env!("CARGO"));
        build.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
        build.args(["build", "--quiet", "--example", name]);
        build.args(["--profile", if profile.ends_with("release") { "release" } else { "test" }]);
        // Build scripts that watch this package's variables would run again.
        let ours =
            |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
        for (name, _) in env::vars_os().filter(|(name, _)| name.to_str().is_some_and(ours)) {
            build.env_remove(name);
        }
        let built = build.status().is_ok_and(|status| status.success());
        assert!(built && path.exists(), "{path:?} is missing, and {build:?} did not build it");
    }
    path
}
