//! Fuzzes the reader of WKB and its extended form.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| sql::fuzzing::wkb(input));
