//! The protocols that run over TCP; see `docs/spec/tcp.md`.

pub mod bulk;
pub mod expiry;
mod packets;
pub mod segments;
pub mod watchdog;

pub use self::packets::{InvalidLength, PacketReader, write_packet};
