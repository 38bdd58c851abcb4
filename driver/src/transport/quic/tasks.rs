//! The task-based transport, [`QuicTransport`], which runs quinn's own endpoints and connections.

mod accept;
mod channel;
mod dial;
mod link;
mod listener;
mod timer;
mod transport;

pub use self::{
    channel::{QuicRead, QuicWrite},
    link::QuicLink,
    transport::QuicTransport,
};
