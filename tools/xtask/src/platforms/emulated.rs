//! `cargo xtask wine`, `arm64` and `cgroups`: run the CLI under an emulator or another kernel, with
//! the scripts in `tools/platforms`.

use std::{env, path::Path};

use super::cross::{self, ARM64, Cross, WINDOWS};
use crate::{command, finding::Finding, skip::skip, toolchain};

/// Runs the Windows CLI under Wine.
pub(crate) fn wine(root: &Path) -> Vec<Finding> {
    smoke_test(root, "wine", WINDOWS).unwrap_or_else(|finding| vec![finding])
}

/// Runs the CLI for arm64 Linux under QEMU.
pub(crate) fn arm64(root: &Path) -> Vec<Finding> {
    smoke_test(root, "arm64", ARM64).unwrap_or_else(|finding| vec![finding])
}

/// Runs the CLI under the memory limits of cgroup v2, on User Mode Linux.
pub(crate) fn cgroups(root: &Path) -> Vec<Finding> {
    if let Some(need) = missing(root, None) {
        return skip("cgroups", &format!("needs {need}"));
    }
    let tools = cross::directory(root).join("cgroups");
    let args = ["tools/platforms/cgroups.sh", &tools.to_string_lossy()];
    match native_cli(root) {
        Ok(cli) => command::run(root, "bash", &args, &[("MOSAIK_BIN", &cli)]),
        Err(finding) => vec![finding],
    }
}

fn smoke_test(root: &Path, name: &str, target: &str) -> Result<Vec<Finding>, Finding> {
    if let Some(need) = missing(root, Some(target)) {
        return Ok(skip(name, &format!("needs {need}")));
    }
    let mut cross = Cross::new(root, &[target])?;
    cross.set("MOSAIK_BIN", native_cli(root)?);
    cross.set("LLD", cross.lld()?.display());
    let tools = cross::directory(root).join(name);
    let script = format!("tools/platforms/{name}.sh");
    Ok(cross.run("bash", &[&script, &tools.to_string_lossy()]))
}

/// Returns the first requirement that this host does not meet.
fn missing(root: &Path, target: Option<&str>) -> Option<&'static str> {
    let fails = |script: &str| command::capture(root, "sh", &["-c", script]).is_err();
    let namespaces = "unshare --map-root-user --net --pid --fork --mount-proc";
    if !cfg!(all(target_os = "linux", target_arch = "x86_64")) {
        Some("Linux on x86-64")
    } else if fails("apt-get --version && test -f /usr/share/keyrings/debian-archive-keyring.gpg") {
        Some("apt-get and the package debian-archive-keyring")
    } else if fails(&format!("PATH=$PATH:/usr/sbin:/sbin {namespaces} ip link set lo up")) {
        Some("user namespaces and iproute2")
    } else if target.is_some_and(|target| !toolchain::has_targets(root, &[target]))
        && fails("micromamba --version")
    {
        Some("its rustup target, or micromamba")
    } else {
        None
    }
}

/// Returns the CLI for this host, which is built unless `MOSAIK_BIN` names it.
pub(crate) fn native_cli(root: &Path) -> Result<String, Finding> {
    if let Some(path) = env::var_os("MOSAIK_BIN") {
        return Ok(root.join(path).display().to_string());
    }
    let failed = command::cargo(root, "build --locked -p mosaik-cli").pop();
    failed.map_or_else(|| Ok(command::target(root).join("debug/mosaik").display().to_string()), Err)
}
