//! The protocols that run over TCP; see `docs/spec/tcp.md`.

pub mod bulk;
mod packets;

pub use self::packets::{InvalidLength, PacketReader, write_packet};
