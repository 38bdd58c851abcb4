//! A memory limit, and where it was set.

use mosaik_proto::internal::admission::Usage;

#[derive(Debug)]
pub(super) struct Limit {
    pub(super) usage: Usage,
    pub(super) source: Source,
}

#[derive(Debug, derive_more::Display)]
pub(super) enum Source {
    #[display("the node's setting")]
    Setting,
    /// The directory of a cgroup, which may have inherited the limit.
    #[display("the cgroup {_0} or an ancestor")]
    CgroupV1(String),
    /// The file that has the limit.
    #[display("the cgroup's {_0}")]
    CgroupV2(String),
    #[display("the machine's total memory")]
    Machine,
}
