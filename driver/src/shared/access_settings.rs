//! The access settings of a node that are not part of its admission policy.

/// What a node was told about access, and what its start has concluded.
#[derive(Clone, Debug, Default)]
pub(crate) struct AccessSettings {
    /// True if the node needs a secret or a ticket requirement of its own.
    pub(crate) is_strict: bool,
    /// True if the network was declared open.
    pub(crate) is_open: bool,
    /// True once the start has found neither credentials nor that declaration.
    pub(crate) is_private: bool,
    /// A setting that asks for other hosts, and that the rest of the configuration does not show.
    pub(crate) leaves_host: Option<&'static str>,
    /// A method of the builder whose second call would have discarded a restriction.
    pub(crate) repeated: Option<&'static str>,
}
