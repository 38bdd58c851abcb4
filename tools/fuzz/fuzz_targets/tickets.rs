#![no_main]

#[path = "../src/tickets.rs"]
mod tickets;

libfuzzer_sys::fuzz_target!(|data: &[u8]| tickets::tickets(data));
