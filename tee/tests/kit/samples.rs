//! Real TDX quotes and collateral: the samples in the source package of `dcap-qvl`.

use std::{
    env,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

use serde_json::Value;

/// The quotes that the standard policy accepts, each with the first and the last Unix second in
/// which its collateral is valid. The collateral of `NAME` is in `NAME_collateral.json`.
pub const VALID: [(&str, u64, u64); 2] = [
    ("tdx_quote", 1_750_329_147, 1_752_919_234),
    ("tdx_quote_td15ex", 1_791_419_306, 1_794_008_711),
];

/// Returns the directory with the samples. Panics if cargo cannot locate the package.
pub fn dir() -> &'static Path {
    static DIR: LazyLock<PathBuf> = LazyLock::new(locate);
    &DIR
}

/// Reads a sample quote and its collateral.
pub fn read(name: &str) -> (Vec<u8>, String) {
    let collateral = std::fs::read_to_string(dir().join(format!("{name}_collateral.json")));
    (std::fs::read(dir().join(name)).expect("a sample"), collateral.expect("a sample"))
}

fn locate() -> PathBuf {
    let output = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args(["metadata", "--format-version=1", "--locked", "--filter-platform=host-tuple"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let mut packages = metadata["packages"].as_array().expect("packages").iter();
    let package = packages.find(|package| package["name"] == "dcap-qvl").expect("a dependency");
    Path::new(package["manifest_path"].as_str().expect("a path")).with_file_name("sample")
}
