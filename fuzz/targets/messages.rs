//! Fuzzes the decoder of a session's messages.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| pgfront::fuzzing::messages(input));
