//! Runs the workload on one member of etcd.

use std::{net::SocketAddr, path::Path};

use anyhow::Result;
use mosaik_bench_support::{
    etcd::post,
    etcd_cluster::Etcd,
    usage::{DiskPeak, Peaks, status_bytes},
};
use serde_json::json;

use crate::member::{PASSES, Workload};

/// Returns `None` if there is no `etcd` on `PATH`.
#[tokio::main]
pub(crate) async fn measure(workload: Workload, dir: &Path) -> Result<Option<Peaks>> {
    let dir = dir.join("etcd");
    let disk = DiskPeak::watch(vec![dir.clone()]);
    // The default quota of 2 GB and 128 keys per transaction would not fit the larger runs.
    let limits = ["--quota-backend-bytes=17179869184", "--max-txn-ops=2000"];
    let Some(etcd) = Etcd::start(&dir, 1, &limits)? else { return Ok(None) };
    let client = etcd.leader().await?;
    for _ in 0..PASSES {
        write(client, workload).await?;
    }
    let memory = status_bytes(etcd.processes[0].id(), "VmHWM:")?;
    Ok(Some(Peaks { memory, disk: disk.finish() }))
}

/// Writes every key once.
async fn write(client: SocketAddr, workload: Workload) -> Result<()> {
    // Values and keys are in base64, which twelve digits are too.
    let value = "eHh4".repeat(workload.value_bytes as usize / 3);
    let mut compacted = 0;
    for keys in workload.batches(2_000) {
        let end = keys.end;
        let put = |key| json!({"requestPut": {"key": format!("{key:012}"), "value": value}});
        let done =
            post(client, "kv/txn", json!({"success": Vec::from_iter(keys.map(put))})).await?;
        if end - compacted >= workload.keys / 10 {
            compacted = end;
            post(client, "kv/compaction", json!({"revision": done["header"]["revision"]})).await?;
        }
    }
    Ok(())
}
