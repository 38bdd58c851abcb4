//! `cargo xtask dht`: runs the CLI against libtorrent's DHT nodes, with the scripts in `tools/dht`.

use std::path::Path;

use crate::{command, finding::Finding, platforms::native_cli, skip::skip};

/// Succeeds on a host that can run the scripts.
const REQUIREMENTS: &str = "python3 -m pip --version && PATH=$PATH:/usr/sbin:/sbin \
    unshare --map-root-user --net --pid --fork --mount-proc \
    sh -c 'ip link add bridge0 type bridge && nft add table ip router'";

pub(super) fn check(root: &Path) -> Vec<Finding> {
    if command::capture(root, "sh", &["-c", REQUIREMENTS]).is_err() {
        return skip("dht", "needs Linux with user namespaces, iproute2, nftables, Python and pip");
    }
    let tools = command::target(root).join("dht");
    let args = ["tools/dht/run.sh", &tools.to_string_lossy()];
    match native_cli(root) {
        Ok(cli) => command::run(root, "bash", &args, &[("MOSAIK_BIN", &cli)]),
        Err(finding) => vec![finding],
    }
}
