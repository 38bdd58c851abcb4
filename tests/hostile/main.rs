//! Integration tests with malicious peers, alone and in large numbers.

mod forged;
mod frames;
mod handshake;
mod load;
mod peers;
