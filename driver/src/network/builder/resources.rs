//! The limits on a node's connections and memory.

use mosaik_proto::links::LinkLimits;

use super::{Launch, NetworkBuilder};

impl<L: Launch> NetworkBuilder<L> {
    /// Sets the limits on the connections and other resources that peers can use on this node; see
    /// [`Admission::set_limits`](crate::network::admission::Admission::set_limits).
    pub fn with_link_limits(mut self, limits: LinkLimits) -> Self {
        self.config.limits = limits;
        self
    }

    /// Limits the memory for data in flight, in bytes. Default: 256 MiB.
    ///
    /// Flow-control windows grow with the bandwidth-delay product of each path, as far as this
    /// budget allows. A quarter of it is for the transport's send buffers. The rest is shared by
    /// the windows of consumers, the replay buffers of producers, and the growth of call streams
    /// and snapshot transfers. When it is short, default windows and replay buffers shrink, down to
    /// 16 KiB and one item or batch each. One stream gets at most 28 % of the budget. Producers' send
    /// queues share a further sixteenth, and shrink likewise.
    ///
    /// The budget does not cover windows and replay buffers whose size you set, jobs of workers,
    /// requests and responses of calls, or the logs and state of groups. Those have their own limits.
    ///
    /// [`build`](Self::build) fails with [`Error::MemoryBudget`](crate::network::error::Error::MemoryBudget) below 8 MiB.
    pub fn with_memory_budget(mut self, bytes: u64) -> Self {
        self.config.memory_budget = bytes;
        self
    }

    /// Sets the memory that this process may use, in bytes. Before that is reached, writes that add data
    /// to a collection fail with [`Rejection::MemoryFull`](crate::groups::Rejection::MemoryFull), here
    /// and, if this node votes or stores the data, on the other members. Reads, removals and restarts go on.
    /// The node stops receiving what does not fit, and catches up once it does.
    ///
    /// On Linux the limits of the process's cgroups apply too, as far as it can see them. The
    /// machine's total memory applies if no limit is lower. The node logs its limit at the start.
    /// `u64::MAX` turns off all of them.
    ///
    /// On Linux, macOS and Windows, all memory of the process counts, except for mapped files. On other
    /// systems and in the simulator, only an estimate of this node's collections does.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let network = mosaik::Network::builder("shop").with_memory_limit(2 << 30).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn with_memory_limit(mut self, bytes: u64) -> Self {
        self.config.memory_limit = Some(bytes);
        self
    }
}
