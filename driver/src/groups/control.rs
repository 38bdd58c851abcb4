//! The local control channel, through which the `mosaik` CLI operates a running node. Not a stable API.
//!
//! A node creates two files in its data directory, with mode 0600. Access to them is the authorization.
//! A node without a data directory has them in the runtime directory, while one of its groups is blocked.
//!
//! | file | holds | is locked by |
//! |---|---|---|
//! | `control.in` | the latest request | the client, while it waits for the response |
//! | `control.out` | the latest response | the node, while it runs |
//!
//! The node polls `control.in` and executes a request once, and only if the file is locked. A request that a killed
//! client left behind, or that came with a copy of the directory, is therefore ignored. One that comes
//! through a hard-linked copy is refused.
//!
//! Unlike a Unix socket, regular files have no limit on the length of their path, do not break tools that copy the
//! directory, and need neither a reactor nor a dedicated thread.

pub(crate) mod channel_dir;
pub(crate) mod client;
pub(crate) mod clock;
pub(crate) mod command_line;
mod explanation;
mod mailbox;
pub(crate) mod message;
pub(crate) mod on_demand;
mod responder;
mod server;
mod transfer;

pub(super) use self::server::spawn;
pub use self::{
    client::Client,
    message::{
        Addresses, Condition, FailureReason, Findings, GroupState, MemberState, Operation,
        ReplicaState, Response,
    },
    responder::Responder,
};
pub use super::audit::Elsewhere;
