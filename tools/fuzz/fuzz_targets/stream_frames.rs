#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| mosaik_fuzz_harness::stream_frames(data));
