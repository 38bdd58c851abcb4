#![no_main]

#[path = "../src/quotes.rs"]
mod quotes;

libfuzzer_sys::fuzz_target!(|data: &[u8]| quotes::quotes(data));
