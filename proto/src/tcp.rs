//! The protocols that run over TCP; see `docs/spec/tcp.md`.

mod packets;

pub use self::packets::{InvalidLength, PacketReader, write_packet};
