//! The control channel of a running node.
