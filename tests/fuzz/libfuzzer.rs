//! The libFuzzer entry point. Run it with `make fuzz`.

#![no_main]

mod readers;

libfuzzer_sys::fuzz_target!(|sent: &[u8]| readers::read(sent));
