//! Corrupt, truncated and missing files: their repair from memory, and recovery from an intact prefix.

mod power_loss;
mod prefixes;
mod repairs;
mod server;
