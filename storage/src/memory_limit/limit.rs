//! A memory limit, and where it was set.

use std::fmt;

use mosaik_proto::internal::admission::Usage;

#[derive(Debug)]
pub(super) struct Limit {
    pub(super) usage: Usage,
    pub(super) source: Source,
}

#[derive(Debug)]
pub(super) enum Source {
    Setting,
    /// The directory of a cgroup, which may have inherited the limit.
    CgroupV1(String),
    /// The file that has the limit.
    CgroupV2(String),
    Machine,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Setting => f.write_str("the node's setting"),
            Self::CgroupV1(dir) => write!(f, "the cgroup {dir} or an ancestor"),
            Self::CgroupV2(file) => write!(f, "the cgroup's {file}"),
            Self::Machine => f.write_str("the machine's total memory"),
        }
    }
}
